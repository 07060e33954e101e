package keyfile

import (
	"strconv"
	"strings"

	"github.com/kiloraft/kiloraft/internal/words"
)

// page is what an answer of etcdctl says of its range.
type page struct {
	keys  uint64 // in the answer
	count uint64 // in the range
	more  bool
}

func (p *page) readField(name string, raw []byte) {
	switch name {
	case "more":
		p.more = string(raw) == "true"
	case "count": // etcd's JSON gateway quotes it; in a record it may be anything
		p.count, _ = strconv.ParseUint(strings.Trim(string(raw), `"`), 10, 64)
	}
}

// pages finds the keys that a file's answers count and do not have. An answer continues the one before it if it counts
// exactly the keys which that one has left.
type pages struct {
	missing uint64 // including left
	left    uint64 // by the last answer, if it has more
	more    bool   // the last answer has
}

func (all *pages) add(p page) {
	if p.count == all.left {
		all.missing -= all.left
	}
	rest := p.count - min(p.count, p.keys)
	all.missing += rest
	all.left, all.more = 0, p.more
	if p.more {
		all.left = rest
	}
}

// lack says what the answers lack, or returns "".
func (all *pages) lack() string {
	switch {
	case all.missing > 0:
		return "it lacks " + words.Plural(all.missing, "key") + " that etcd has counted, as after --limit or a filter"
	case all.more:
		return "etcd says that more keys follow, as after --limit"
	}
	return ""
}
