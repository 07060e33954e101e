package client

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// conflict is why a transaction has to begin again.
type conflict struct {
	cause error    // ErrConflict or ErrCompacted
	key   []byte   // that another write has changed; nil: the cluster has named none
	at    Revision // see BatchResult.FailedAt
	// contended are the full keys of the get or scan that has read key, if the transaction also writes one of them.
	// Otherwise it is empty: only such transactions make each other fail there.
	contended shard.Span
}

// commit sends the writes of a transaction that has ended. op names the call in errors. The conflict is nil unless the
// error is ErrConflict.
func (tx *Tx) commit(op string) (Revision, *conflict, error) {
	if tx.err != nil {
		return 0, nil, tx.err
	}
	if !tx.hasWritten() {
		return 0, nil, tx.checkGuards(op)
	}
	reads := tx.compares()
	b := BatchRequest{Compares: append(reads, tx.guards...), age: tx.age, noResults: true}
	res, err := tx.sendWithTTLs(&b)
	switch {
	case tx.hidesOutcome(err):
		return 0, nil, &OpError{Op: op, Key: tx.keyOf(err), Err: snapshotLost()}
	case errors.Is(err, ErrRangeTooWide) && len(tx.namedDeletes) > 0:
		err = fmt.Errorf("%w, or delete with Tx.ClearRange, which does not read the range", err)
		return 0, nil, &OpError{Op: op, Err: err}
	case err != nil:
		return 0, nil, &OpError{Op: op, Key: tx.keyOf(err), Err: err}
	case !res.Held:
		if err := tx.checkGuards(op); err != nil {
			return 0, nil, err
		}
		x := tx.conflictOf(reads, &res)
		return 0, x, &OpError{Op: op, Key: x.key, Err: ErrConflict}
	}
	return res.Revision, nil, nil
}

// keyOf returns the key that the error of a commit names: that of an add that has failed, or the first written one.
func (tx *Tx) keyOf(err error) []byte {
	if counter, ok := errors.AsType[*CounterError](err); ok {
		return counter.Key
	}
	if writes := tx.writes.within(nil, nil); len(writes) > 0 {
		return writes[0].Key
	}
	if len(tx.appends) > 0 {
		return tx.appends[0].Key
	}
	return nil
}

// sendWithTTLs is writeWithTTL for the writes of the transaction, each of which may have a TTL of its own.
func (tx *Tx) sendWithTTLs(b *BatchRequest) (BatchResult, error) {
	for attempt := 1; ; attempt++ {
		b.Then = append(tx.writes.within(nil, nil), tx.appends...)
		leases := map[*sharedLease]bool{}
		for i := range b.Then {
			if w := &b.Then[i]; w.ttl != 0 {
				l, err := tx.c.leaseFor(tx.ctx, w.ttl)
				if err != nil {
					return BatchResult{}, err
				}
				w.Lease, leases[l] = l.id, true
			}
		}
		res, err := tx.send(b)
		if !isLeaseRefused(err) || len(leases) == 0 || attempt == sharedLeaseAttempts {
			return res, err
		}
		for l := range leases {
			l.discard()
		}
	}
}

// compares returns the conditions under which nothing that was read has changed since the snapshot.
// Scanned ranges that touch become one. Keys within them need no condition of their own.
func (tx *Tx) compares() (all []Compare) {
	ranges := slices.Collect(tx.ranges.finish())
	for _, r := range ranges {
		all = append(all, Unchanged(r.Start[1:], r.End[1:], tx.snapshot))
	}
	for _, key := range slices.Sorted(maps.Keys(tx.reads)) {
		fullKey := shard.UserKey([]byte(key))
		for len(ranges) > 0 && bytes.Compare(ranges[0].End, fullKey) <= 0 {
			ranges = ranges[1:]
		}
		switch read := tx.reads[key]; {
		case !read.conflicts, len(ranges) > 0 && ranges[0].Contains(fullKey): // needs no compare
		case read.stored.Revision == 0:
			all = append(all, Compare{Key: fullKey[1:], If: IfAbsent()})
		default:
			all = append(all, Compare{Key: fullKey[1:], If: IfRevision(read.stored.Revision)})
		}
	}
	return all
}

// conflictOf finds the compare that has failed. Below cluster version 15 the result names no key, so the first compare
// of something that the transaction writes counts as contended.
func (tx *Tx) conflictOf(compares []Compare, res *BatchResult) *conflict {
	x := &conflict{cause: ErrConflict, key: res.FailedKey, at: res.FailedAt}
	if x.key == nil && len(compares) == 1 && !compares[0].isRange {
		x.key = compares[0].Key
	}
	for _, compare := range compares {
		start, end := compare.Key, compare.end
		if !compare.isRange {
			end = append(slices.Clip(start), 0)
		}
		read, _ := userSpan(start, end) // the commit has checked it
		mayHaveFailed := x.key == nil || read.Contains(shard.UserKey(x.key))
		if mayHaveFailed && (len(tx.writes.within(start, end)) > 0 || tx.deleted.Overlaps(shard.KeyRange(read))) {
			x.contended, _ = tx.c.keys.span(start, end)
			break
		}
	}
	return x
}
