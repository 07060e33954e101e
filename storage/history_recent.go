package storage

// Block properties cannot rule out a memtable. So a pass over a span costs as much as all its keys that were written
// since the last flush, even if the list has only a few of them. The log of the last writes (write_log.go) has the
// same positions in order of time, and a pass over that costs as much as the node's writes in the wanted revisions.
//
// The span is cheaper for a watch of a few keys, and the log for a watch of many. Which one applies is not known
// beforehand, so the pass over the span gets about as much time as the log would take. Then the log takes over.

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// writesPerStep writes of the log are read in the time of one step of an iterator, and writesPerIterator in the time
	// that it takes to open one.
	writesPerStep     = 16
	writesPerIterator = 2048
	// positionBytes is the size of a shard.EventPosition.
	positionBytes = 32
)

// recentWrites returns the chunks of the log that have the versions of a query, and the number of their writes. It
// returns false if the log does not reach back that far.
func (v *View) recentWrites(q *historyQuery) (chunks []writeChunk, writes int, complete bool) {
	if v.dead == nil {
		return nil, 0, false
	}
	v.dead.mu.Lock()
	chunks, complete = v.dead.writes.between(q.from.Revision, q.upTo)
	v.dead.mu.Unlock()
	for i := range chunks {
		writes += chunks[i].count
	}
	return chunks, writes, complete
}

// listRecent is listSpan from the chunks of recentWrites.
func (v *View) listRecent(q *historyQuery, chunks []writeChunk) (h History, err error) {
	if err := v.prepareSpan(q.span); err != nil {
		return h, err
	}
	end := shard.EventPosition{Revision: q.upTo + 1}
	var found []shard.EventPosition
	for i := range chunks {
		if chunks[i].lowest > end.Revision {
			continue
		}
		for at, p := range chunks[i].all() {
			if p.Compare(q.from) < 0 || p.Compare(end) >= 0 || !q.span.Contains(p.Key) {
				continue
			}
			if at >= v.deadMark.written && !v.hasVersion(p) { // its commit may be newer than the view
				if err := v.it.Error(); err != nil {
					return h, err
				}
				continue
			}
			if found = append(found, p); len(found) > q.positionsMax {
				return h, errHistoryTooLong
			}
			if len(found) >= max(q.bytesMax/positionBytes, 2) {
				found, end = lowerHalf(found, end)
			}
		}
	}
	slices.SortFunc(found, func(a, b shard.EventPosition) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), cmp.Compare(b.Revision, a.Revision))
	})
	list := historyBuilder{History: History{End: shard.EventPosition{Revision: end.Revision, Key: bytes.Clone(end.Key)}}}
	for _, p := range slices.CompactFunc(found, samePosition) {
		if p.Compare(list.End) < 0 {
			list.addWithin(p, q.bytesMax)
		}
	}
	return list.finish(), nil
}

// samePosition finds a version that was written twice, like the marker that a sweep has replaced.
func samePosition(a, b shard.EventPosition) bool { return a.Compare(b) == 0 }

// lowerHalf returns the lower half of the positions before end, and the new end.
func lowerHalf(positions []shard.EventPosition, end shard.EventPosition) ([]shard.EventPosition, shard.EventPosition) {
	slices.SortFunc(positions, shard.EventPosition.Compare)
	if positions = slices.CompactFunc(positions, samePosition); len(positions) < 2 {
		return positions, end
	}
	return positions[:len(positions)/2], positions[len(positions)/2]
}

func (v *View) hasVersion(p shard.EventPosition) bool {
	v.key = appendVersionKey(v.key[:0], p.Key, p.Revision)
	return v.it.SeekGE(v.key) && bytes.Equal(v.it.Key(), v.key)
}

// storedRevisionBound returns a revision that no stored version exceeds. The states of the replicas tell, because they
// are written with their data. It returns shard.MaxRevision if they do not, or cannot be read.
func (e *Engine) storedRevisionBound() (bound shard.Revision) {
	if e.cfg.AcceptLoss || e.cfg.SetAside { // its tables may be corrupt, and it serves no watch
		return shard.MaxRevision
	}
	replicas, err := e.ReplicasWithAbsorbed()
	if err != nil {
		return shard.MaxRevision
	}
	for _, r := range replicas {
		state, _, err := e.ReplicaState(r.Shard)
		if err != nil || state.Role.Mode.Replays() { // a standby has replayed rows above its last revision
			return shard.MaxRevision
		}
		bound = max(bound, state.LastRevision, state.Restore.Threshold)
	}
	if bound == 0 && e.mayHaveVersions() {
		return shard.MaxRevision
	}
	return bound
}

func (e *Engine) mayHaveVersions() bool {
	lower, upper := spanBounds(shard.UserSpan())
	it, err := e.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return true
	}
	found := it.First()
	return errors.Join(it.Error(), it.Close()) != nil || found
}
