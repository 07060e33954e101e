package sim

import (
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// knownRevision is a revision that a client knew at some time. Every operation that is called
// later must get a larger one.
type knownRevision struct {
	at       int64
	revision shard.Revision
	by       fmt.Stringer
}

// checkRevisionOrder rejects a write or an allocation whose revision is not larger than every
// revision that any client knew before the call, over all shards. The answer to a question for the
// newest revision may be as large.
func (h *History) checkRevisionOrder(ops []*Op) error {
	learned := h.knownRevisions(ops)
	var newest *knownRevision
	next := 0
	for _, o := range ops { // in order of their calls
		for ; next < len(learned) && learned[next].at < o.Call; next++ {
			if k := &learned[next]; newest == nil || newest.revision < k.revision {
				newest = k
			}
		}
		if o.Outcome != done || o.Revision == 0 || o.Kind == shard.KindGet || o.Kind == shard.KindBatch {
			continue
		}
		if newest != nil && (newest.revision > o.Revision || newest.revision == o.Revision && !o.isQuestion()) {
			return fmt.Errorf("revisions do not follow real time: %d was known by %v before %v was called", newest.revision, newest.by, o)
		}
	}
	return h.checkFailuresAreRecent(learned)
}

// checkFailuresAreRecent rejects a batch whose compare has failed at an older revision than a client knew before the call.
func (h *History) checkFailuresAreRecent(learned []knownRevision) error {
	var newest knownRevision
	for _, c := range h.multiOps { // in order of their calls
		for ; len(learned) > 0 && learned[0].at < c.Call; learned = learned[1:] {
			if learned[0].revision > newest.revision {
				newest = learned[0]
			}
		}
		if at := c.failedAt(); at != 0 && at < newest.revision {
			return fmt.Errorf("revisions do not follow real time: %d was known by %v before %v was called", newest.revision, newest.by, c)
		}
	}
	return nil
}

// knownRevisions returns what clients learned, in order of time.
func (h *History) knownRevisions(ops []*Op) []knownRevision {
	var all []knownRevision
	for _, o := range ops {
		if o.Outcome == done && o.Revision != 0 && o.Kind != shard.KindBatch {
			all = append(all, knownRevision{o.Return, o.Revision + max(o.Count, 1) - 1, o})
		}
	}
	for _, s := range h.revisionReads {
		all = append(all, knownRevision{s.Return, s.Revision, s})
	}
	slices.SortStableFunc(all, func(a, b knownRevision) int { return int(a.at - b.at) })
	return all
}

// checkUniqueRevisions rejects a revision that was allocated twice. Only the writes of one
// MultiOp share a revision.
func (h *History) checkUniqueRevisions(ops []*Op) error {
	given := make(map[shard.Revision]*Op)
	for _, o := range ops {
		if o.Outcome != done || o.Revision == 0 || o.Kind == shard.KindGet || o.Kind == shard.KindBatch || o.isQuestion() {
			continue
		}
		for r := o.Revision; r < o.Revision+max(o.Count, 1); r++ {
			if first := given[r]; first != nil && first.Call != o.Call {
				return fmt.Errorf("revision %d was allocated twice: %v and %v", r, first, o)
			}
			given[r] = o
		}
	}
	return nil
}
