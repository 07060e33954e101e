package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// The model deletes all keys of a large delete when it is decided, so all other checks expect them to be gone at once. These
// checks are about the steps that write the tombstones:
//
//   - A step deletes only keys that the model has deleted, each of them once.
//   - A step leaves none of them behind its cursor.
//   - Once everything is healed, no sweep is left, and no key without its tombstone.

// sweepLog is what the logs say about large deletes.
type sweepLog struct {
	byAttempt map[shard.AttemptID]*loggedSweep

	// Large deletes of clients, and ends of leases, that have more keys than any step takes.
	deletes, leaseEnds int
	steps, keys        int
}

// loggedSweep is a large delete that is decided.
type loggedSweep struct {
	keys    []string // that it deletes by KindDeleteAll, in order
	unswept []string // those that no step has deleted yet
}

// sweepKeysMax is the most keys that a step takes in any run.
const sweepKeysMax = 2

func newSweepLog() sweepLog { return sweepLog{byAttempt: make(map[shard.AttemptID]*loggedSweep)} }

// decide records a large delete.
func (l *sweepLog) decide(attempt shard.AttemptID, batch *shard.Command, keys []string) {
	l.byAttempt[attempt] = &loggedSweep{keys: keys, unswept: slices.Clone(keys)}
	switch {
	case len(keys) <= sweepKeysMax:
	case batch.DeletesLeased():
		l.leaseEnds++
	default:
		l.deletes++
	}
}

// applyStep checks a step that has taken effect in a shard.
func (l *sweepLog) applyStep(d *shard.Descriptor, c *shard.Command) error {
	attempt := c.Transaction.Attempt
	sweep := l.byAttempt[attempt]
	if sweep == nil {
		return fmt.Errorf("shard %d sweeps for attempt %v, which is not decided", d.ID, attempt)
	}
	l.steps++
	err := shard.SweptKeys(c.Value).Each(func(key []byte) error {
		i, found := slices.BinarySearch(sweep.unswept, string(key))
		if !found {
			return fmt.Errorf("a step of attempt %v contradicts the logs: shard %d deletes %q, and %q are left to delete", attempt, d.ID, key, sweep.unswept)
		}
		sweep.unswept = slices.Delete(sweep.unswept, i, i+1)
		l.keys++
		return nil
	})
	if err != nil {
		return err
	}
	passed := shard.Span{Start: c.Start, End: c.End}
	if len(c.End) == 0 {
		passed.End = d.Span.End
	}
	if i := slices.IndexFunc(sweep.unswept, func(key string) bool { return passed.Contains([]byte(key)) }); i >= 0 {
		return fmt.Errorf("a step of attempt %v contradicts the logs: shard %d passes %q and does not delete it", attempt, d.ID, sweep.unswept[i])
	}
	return nil
}

// deletesKey reports whether an attempt is a decided large delete of a key.
func (l *sweepLog) deletesKey(attempt shard.AttemptID, key string) bool {
	sweep := l.byAttempt[attempt]
	return sweep != nil && slices.Contains(sweep.keys, key)
}

// settled returns the revision up to which a replica must have the model's versions of a key. Above it a transaction may be decided,
// and not resolved or swept here. held loses the marker that a sweep may still replace.
func (l *writeLog) settled(s *storage.ReplicaState, key string, held []version) (shard.Revision, []version) {
	last := s.LastRevision
	if isOutboxAnchor(key) { // it has only markers, which appends write beside parts
		return last, held
	}
	for _, p := range s.Parts {
		if !p.BlocksByValue(&shard.Command{Kind: shard.KindPut, Key: []byte(key)}, func([]byte) bool { return l.sweeps.deletesKey(p.Attempt(), key) }) {
			continue
		}
		switch d := l.transactions.decided[p.Attempt()]; {
		case p.Prepare.HasAppend() && strings.HasPrefix(key, string(outboxPrefix)): // others append beside it
			stamp, _ := shard.StampOf([]byte(key), outboxPrefix)
			if d != nil && d.Revision > p.Last && d.Revision == stamp {
				last = min(last, stamp-1)
			}
		case !p.Prepare.Transaction.SharesCounters:
			last = min(last, p.Last)
		case d != nil && d.Revision > p.Last: // other parts may have written the counter since, but only below it
			last = min(last, d.Revision-1)
		}
		if p.IsSweep() && key == string(p.Prepare.Transaction.Anchor) {
			held = slices.DeleteFunc(held, func(v version) bool { return v.marker == p.SweepRevision() })
		}
		if own := l.model.get(key, p.Last+1); p.IsSweep() && own.revision == p.SweepRevision() {
			last = own.revision // the sweep's transaction has put the key, and skips it
		}
	}
	return last, held
}

// whySweepsRemain names a large delete that has not ended, or returns "".
func (c *Cluster) whySweepsRemain() string {
	sweeps := c.checker.writes.sweeps.byAttempt
	for _, attempt := range slices.SortedFunc(maps.Keys(sweeps), shard.AttemptID.Compare) {
		if keys := sweeps[attempt].unswept; len(keys) > 0 {
			return fmt.Sprintf("the large delete of attempt %v has not swept %q", attempt, keys)
		}
	}
	for n := range c.servingNodes {
		for _, r := range n.store().Replicas() {
			state, _ := r.State()
			if i := slices.IndexFunc(state.Parts, func(p *shard.Part) bool { return p.Prepare.DeletesAll() }); i >= 0 {
				return fmt.Sprintf("shard %d on %s has a part of the large delete of attempt %v", state.Descriptor.ID, n.Name, state.Parts[i].Attempt())
			}
		}
	}
	return ""
}
