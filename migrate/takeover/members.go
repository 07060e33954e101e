package takeover

// Up to etcd 3.5 the members are those of the v2 store. The database has a copy that etcd never reads, so it may list
// members that are gone, old URLs, and voters as learners. The v2 store is the newest file TERM-INDEX.snap, and the
// log after it. That file is the message {1: CRC-32C, 2: {1: the store as JSON}}.

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
)

// v2Store is what a takeover needs of the v2 store.
type v2Store struct {
	index   uint64 // of the snapshot; 0: there is none
	members []etcdsnapshot.Member
	removed []string // by nameOf
	keys    v2Node   // of clients
}

// v2Node is a key or a folder.
type v2Node struct {
	Value      string
	ExpireTime time.Time
	Children   map[string]v2Node // nil for a key
}

// readV2Store returns the newest snapshot in a folder. Like etcd, it passes over a damaged one.
func readV2Store(dir string) (v2Store, error) {
	names, _ := fs.Glob(os.DirFS(dir), "*.snap") // sorted
	for _, name := range slices.Backward(names) {
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return v2Store{}, err
		}
		content, err := io.ReadAll(io.LimitReader(f, recordBytesMax))
		_ = f.Close()
		if err != nil {
			return v2Store{}, err
		}
		s, ok := parseV2Store(content)
		if _, err := fmt.Sscanf(name, "%x-%x.snap", new(uint64), &s.index); ok && err == nil {
			return s, nil
		}
	}
	return v2Store{}, nil
}

func parseV2Store(content []byte) (s v2Store, ok bool) {
	numbers, file, _ := fieldsOf(content)
	_, snapshot, _ := fieldsOf(file[2])
	var store struct{ Root v2Node }
	if crc32.Checksum(file[2], castagnoli) != uint32(numbers[1]) || json.Unmarshal(snapshot[1], &store) != nil {
		return s, false
	}
	cluster := store.Root.Children["0"].Children
	for name, node := range cluster["members"].Children {
		id, err := strconv.ParseUint(name, 16, 64)
		m := etcdsnapshot.Member{ID: id}
		if err != nil || json.Unmarshal([]byte(node.Children["raftAttributes"].Value), &m) != nil {
			return s, false
		}
		s.members = append(s.members, m)
	}
	for name := range cluster["removed_members"].Children {
		s.removed = append(s.removed, name)
	}
	s.keys = store.Root.Children["1"]
	return s, len(s.members) > 0
}

// The types of a change of the members, which is {2: type, 3: ID, 4: the member as JSON}.
const (
	addVoter = iota
	removeMember
	updateMember
	addLearner
)

// replay applies the committed changes of a log. It returns false if the log lacks some. copied is the database's list.
func (s *v2Store) replay(w *wal, copied []etcdsnapshot.Member) bool {
	for _, e := range w.changes {
		if e.index > s.index && e.index <= w.committed {
			s.apply(e.data, copied)
		}
	}
	return w.missing <= s.index && max(w.last, s.index) >= w.committed && len(s.members) > 0
}

// apply makes a change, unless etcd has refused it: the log has those, too.
func (s *v2Store) apply(change []byte, copied []etcdsnapshot.Member) {
	numbers, fields, _ := fieldsOf(change)
	kind, id := numbers[2], numbers[3]
	var c struct {
		etcdsnapshot.Member
		IsPromote bool
	}
	_ = json.Unmarshal(fields[4], &c) // a removal has none
	hasID := func(m etcdsnapshot.Member) bool { return m.ID == id }
	isWanted := func(url string) bool { return slices.Contains(c.PeerURLs, url) }
	sharesURL := func(m etcdsnapshot.Member) bool { return m.ID != id && slices.ContainsFunc(m.PeerURLs, isWanted) }
	hasLearner := slices.ContainsFunc(s.members, func(m etcdsnapshot.Member) bool { return m.IsLearner })
	switch i := slices.IndexFunc(s.members, hasID); {
	case i >= 0 && kind == removeMember:
		s.members, s.removed = slices.Delete(s.members, i, i+1), append(s.removed, nameOf(id))
	case i >= 0 && c.IsPromote:
		s.members[i].IsLearner = false
	case len(c.PeerURLs) == 0 || slices.ContainsFunc(s.members, sharesURL) || slices.Contains(s.removed, nameOf(id)):
	case i >= 0 && kind == updateMember:
		s.members[i].PeerURLs = c.PeerURLs
	case c.IsLearner && hasLearner && !slices.ContainsFunc(copied, hasID): // more than --max-learners
	case i < 0 && (kind == addVoter || kind == addLearner):
		s.members = append(s.members, c.Member)
	}
}
