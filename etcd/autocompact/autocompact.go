package autocompact

import (
	"fmt"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/input"
)

// Policy is a value of the setting etcd.compaction. At most one field is set. The zero Policy compacts what is older
// than the retention.
type Policy struct {
	Off       bool          // only clients compact
	Period    time.Duration // older revisions are compacted
	Revisions uint64        // so many are kept below the newest one
}

// Bounds of Policy.Period.
const PeriodMin, PeriodMax = time.Second, 3650 * 24 * time.Hour

// Allowed describes what Parse accepts.
const Allowed = "retention, off, a duration from 1s to 3650d, or a count like '1000 revisions'"

// Parse returns the policy of a text.
func Parse(text string) (Policy, error) {
	text = strings.ToLower(strings.TrimSpace(text))
	if text == "retention" || text == "off" {
		return Policy{Off: text == "off"}, nil
	}
	if count, ok := strings.CutSuffix(text, "revisions"); ok {
		if n, err := input.ParseCount(count); err == nil && n > 0 {
			return Policy{Revisions: uint64(n)}, nil
		}
	} else if d, err := input.ParseDuration(text); err == nil && d >= PeriodMin && d <= PeriodMax {
		return Policy{Period: d}, nil
	}
	return Policy{}, fmt.Errorf("%q is not %s", text, Allowed)
}

// String returns the text of the setting's record.
func (p Policy) String() string {
	switch {
	case p.Off:
		return "off"
	case p.Period > 0:
		return input.FormatDuration(p.Period)
	case p.Revisions > 0:
		return fmt.Sprint(p.Revisions, " revisions")
	}
	return "retention"
}

// FollowsRetention reports whether p is the zero Policy.
func (p Policy) FollowsRetention() bool { return p == Policy{} }

// Rules are what applies to a node at present.
type Rules struct {
	Policy
	// QuotaBytes bounds the keys and values that the node's replicas got since the compacted revision; 0: no bound.
	QuotaBytes int64
	// Pressure is that of the cluster's fullest disk: from 0, which has space, to 100, which is full.
	Pressure int
	// CompactEndsRetention lets a client's compaction free versions within the retention.
	CompactEndsRetention bool
}
