package main

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// largeDeletes is what the clients of large_deletes.go have seen. Each slice has one writer, and is read after the clients have stopped.
type largeDeletes struct {
	answered    []deletion
	slowRevokes []string // rounds whose lease may have ended at several revisions
	counts      []rangeCount
	survivors   [len(bulkPrefixes)][]survivor
}

// deletion is the answer to a delete.
type deletion struct {
	revision shard.Revision
	keys     int
}

// rangeCount is the result of a scan.
type rangeCount struct {
	bulk     int
	revision shard.Revision
	keys     int
}

// survivor is a value that a get has found after another get had missed a key of its range.
type survivor struct {
	gone  shard.Revision // of the value that the missed key had before
	found shard.Revision
}

// rangeChange is what one revision has done to a range.
type rangeChange struct {
	revision shard.Revision
	deleted  int
	left     int    // keys afterwards
	round    string // the value of a deleted key
}

// rangeHistories has the changes of both ranges in order, according to a watch.
type rangeHistories [len(bulkPrefixes)][]rangeChange

// add takes the next event of the watch. It ignores those of other keys.
func (h *rangeHistories) add(e *client.Event) {
	bulk := slices.IndexFunc(bulkPrefixes[:], func(prefix string) bool { return bytes.HasPrefix(e.Key, []byte(prefix)) })
	if bulk < 0 {
		return
	}
	if last := h.at(bulk, e.Revision); last.revision != e.Revision {
		h[bulk] = append(h[bulk], rangeChange{revision: e.Revision, left: last.left})
	}
	switch c := &h[bulk][len(h[bulk])-1]; {
	case e.Deleted:
		c.deleted, c.left, c.round = c.deleted+1, c.left-1, string(e.Previous.Value)
	case e.Previous == nil:
		c.left++
	}
}

// at returns the last change up to a revision, or the zero value.
func (h *rangeHistories) at(bulk int, r shard.Revision) rangeChange {
	if i := h.firstAbove(bulk, r); i > 0 {
		return h[bulk][i-1]
	}
	return rangeChange{}
}

func (h *rangeHistories) firstAbove(bulk int, r shard.Revision) int {
	return sort.Search(len(h[bulk]), func(i int) bool { return h[bulk][i].revision > r })
}

// countLarge returns how many revisions have deleted more keys of a range than one command can.
func (h *rangeHistories) countLarge(bulk int) (n int) {
	for _, c := range h[bulk] {
		if c.deleted > shard.DeleteRangeMax {
			n++
		}
	}
	return n
}

// check returns an error if a delete was not whole in the events, in its answer, or for a reader.
func (l *largeDeletes) check(h *rangeHistories) error {
	for bulk, changes := range h {
		for _, c := range changes {
			if c.deleted > 0 && c.left > 0 && !l.mayBeDivided(bulk, c) {
				return fmt.Errorf("revision %d has deleted %d keys of %q, and left %d", c.revision, c.deleted, bulkPrefixes[bulk], c.left)
			}
		}
		for _, s := range l.survivors[bulk] {
			later := changes[h.firstAbove(bulk, s.gone):]
			i := slices.IndexFunc(later, func(c rangeChange) bool { return c.deleted > 0 })
			switch {
			case i < 0:
				return fmt.Errorf("a get has missed a key of %q, which nothing has deleted since revision %d", bulkPrefixes[bulk], s.gone)
			case s.found < later[i].revision && later[i].left == 0:
				return fmt.Errorf("a get has seen the delete of %q at %d, and a later one a value of revision %d", bulkPrefixes[bulk], later[i].revision, s.found)
			}
		}
	}
	for _, d := range l.answered {
		if c := h.at(deletedRange, d.revision); c.revision != d.revision || c.deleted != d.keys {
			return fmt.Errorf("a delete was answered with %d keys at %d, and the last events up to there are %+v", d.keys, d.revision, c)
		}
	}
	for _, c := range l.counts {
		if left := h.at(c.bulk, c.revision).left; left != c.keys {
			return fmt.Errorf("a scan at %d has found %d keys of %q, and the events leave %d", c.revision, c.keys, bulkPrefixes[c.bulk], left)
		}
	}
	return nil
}

func (l *largeDeletes) mayBeDivided(bulk int, c rangeChange) bool {
	return bulk == leasedRange && slices.Contains(l.slowRevokes, c.round)
}
