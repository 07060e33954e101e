package sim

import (
	"bytes"
	"fmt"
	"math"

	"github.com/kiloraft/kiloraft/shard"
)

// checkDecisions evaluates each transaction again, when the model has all writes. At the time of a decision it may lack
// one with a lower revision, in a shard that has no part.
func (l *writeLog) checkDecisions() error {
	for _, d := range l.transactions.decisions {
		if d.batch.DeletesAll() { // all its shards have parts
			continue
		}
		if want := l.model.batch(d.batch, d.revision).result; !sameResult(&want, &d.write.result.Result) {
			return fmt.Errorf("a transaction has missed an earlier write: %v has %s, and not %s",
				d.write, formatResult(&d.write.result.Result), formatResult(&want))
		}
	}
	return nil
}

// checkFences rejects a read that misses a transaction, although it began after a client knew that a key which the
// transaction names was written later. If that key is a lock, its next holder would miss a write of the last one.
func (l *writeLog) checkFences(ops []*Op) error {
	_, byKey := groupByKey(ops)
	for _, d := range l.transactions.decisions {
		if d.batch.DeletesAll() || len(d.write.changes) == 0 {
			continue
		}
		last, fence := d.revision+d.batch.LastOffset(), &Op{Return: math.MaxInt64}
		for _, keys := range d.batch.Keys() {
			for _, key := range l.model.keysOf(keys) {
				for _, o := range byKey[key] {
					if o.Outcome == done && o.Kind != shard.KindBatch && o.Revision > last && o.Return < fence.Return {
						fence = o
					}
				}
			}
		}
		for _, keys := range d.batch.WrittenKeys() {
			key := string(keys.Start)
			for _, o := range byKey[key] {
				isLaterRead := o.Kind == shard.KindGet && o.Outcome == done && o.Call > fence.Return
				if _, written := d.write.changes[key]; written && isLaterRead && l.model.lacks(key, o, d.revision) {
					return fmt.Errorf("a read misses a transaction that a known write has followed: %v, then %v, then %v",
						d.write, fence, o)
				}
			}
		}
	}
	return nil
}

// lacks reports whether the result of a get can only be that of a state before a revision.
func (m *model) lacks(key string, get *Op, rev shard.Revision) bool {
	if get.Found {
		return get.Revision < rev
	}
	for _, v := range m.versions[key] {
		if !v.found && v.ownRevision() >= rev {
			return false
		}
	}
	return true
}

// keysOf returns those of some keys that were ever written.
func (m *model) keysOf(r shard.KeyRange) []string {
	if r.End == nil {
		r.End = append(bytes.Clone(r.Start), 0)
	}
	return m.keysIn(shard.Span(r))
}
