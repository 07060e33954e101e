package placement

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/shard"
)

// While every node has a replica of a shard, a split by size spreads nothing, and it slows down the transactions that
// cross the new boundary (package crossing). So two rules apply to such a cluster:
//
//   - A split by size is postponed if the leader finds its key crossing.Crossed. The shard's span goes into the
//     crossing.Record, and stays there until a leader finds the key crossing.Clear.
//   - Two neighbours are merged if transactions have joined them for MergePolicy.After. Their spans go into the record
//     first, or the merged shard would be split before its leader has seen a transaction.
//
// No split undoes such a merge, and no merge undoes a split, unless the load or the cluster changes:
//
//	split                   why it does not alternate with a merge
//	at postponedSizeFactor  the halves have twice as much together as a merge allows
//	after crossing.Clear    a merge needs several times as many crossing transactions
//	by load                 the boundary is recorded, and stays until the load is a tenth of split.load
//	on a further node       a split counts only live nodes, and a merge also those that are away or dead
//	for a disk              the halves have twice as much together as that disk allows a merge (split_by_space.go)
//	by an operator          the boundary is kept
const (
	// postponedSizeFactor bounds a shard, in multiples of split.size. By default that is 8 GiB, the most that etcd advises.
	postponedSizeFactor = 32
	// joinedSizeFactor bounds two shards that are merged because of transactions.
	joinedSizeFactor = postponedSizeFactor / 2
	// joinedFractionMin is the fraction of their writes that cross the boundary. A transaction counts in both shards.
	joinedFractionMin = 0.15
	// joinedWritesMin is their writes per second. With fewer, the leaders' samples are about the past.
	joinedWritesMin = 1
)

// isOnAllNodes reports whether no live node could take a part of the shard's data.
func (p *Plan) isOnAllNodes(s *Shard) bool { return p.candidates <= p.replicasOf(s) }

func (p *Plan) replicasOf(s *Shard) int {
	return max(p.limits.ReplicationFactor, voterCount(&s.Descriptor))
}

// hasCrossedSplit reports whether transactions cross the key of a suggested split by size, by the leader or the record.
func (p *Plan) hasCrossedSplit(s *Shard) bool {
	record := p.merging.Crossings
	return record != nil && s.SplitReason == SplitBySize && len(s.SplitKey) > 0 &&
		(s.Crossings.Verdict == crossing.Crossed || record.Joins(s.Descriptor.Span))
}

func (p *Plan) postponesSplit(s *Shard) bool {
	return p.hasCrossedSplit(s) && p.isOnAllNodes(s) && s.Bytes < postponedSizeFactor*p.merging.SplitSize &&
		len(p.spaceSplitKey(s)) == 0
}

// suggestedSplit returns the leader's suggestion. One for a disk goes first. A postponed split by size gives way to one
// by load, or to none.
func (p *Plan) suggestedSplit(s *Shard) (key []byte, reason string) {
	if key := p.spaceSplitKey(s); len(key) > 0 {
		return key, SplitBySpace
	}
	if p.postponesSplit(s) {
		return s.Crossings.LoadSplitKey, SplitByLoad
	}
	return s.SplitKey, s.SplitReason
}

func (p *Plan) postponedSplitText(s *Shard) string {
	return fmt.Sprintf("it has about %s, but a split would slow down its transactions and move no data; it is split at %s "+
		"(%d times split.size), when it gets too large for a disk, when there are more nodes than replicas, or after "+
		"%s of writes without such transactions (setting split.transaction_aware)", words.Size(s.Bytes),
		words.Size(postponedSizeFactor*p.merging.SplitSize), postponedSizeFactor, words.Size(p.merging.SplitSize))
}

// Joined reports whether two neighbours are candidates for an automatic merge because transactions cross their boundary.
// Shard.MergeableFor is how long that or SmallAndCold has held.
func (m *MergePolicy) Joined(left, right *Shard) bool {
	return m.allows(left, right) && m.areCrossed(left, right) && !m.exceedJoinedSize(left, right) &&
		!m.needLoadBoundary(left, right)
}

// areCrossed weighs the two leaders' fractions by their writes, so the result is about what the merged shard would see.
func (m *MergePolicy) areCrossed(left, right *Shard) bool {
	writes := left.Load.Writes + right.Load.Writes
	crossed := left.Crossings.End*left.Load.Writes + right.Crossings.Start*right.Load.Writes
	return m.Crossings != nil && m.SplitSize > 0 && writes >= joinedWritesMin && crossed >= joinedFractionMin*writes
}

func (m *MergePolicy) exceedJoinedSize(left, right *Shard) bool {
	return bytesTogether(left, right) > joinedSizeFactor*m.SplitSize
}

// needLoadBoundary reports whether a split by load has separated two shards, and the load could do so again.
func (m *MergePolicy) needLoadBoundary(left, right *Shard) bool {
	byLoad := right.FromLoadSplit || m.Crossings.IsLoadBoundary(right.Descriptor.Span.Start)
	return byLoad && m.SplitLoad > 0 && loadTogether(left, right) >= m.loadMax()
}

// whyNotJoined returns why two shards stay apart although transactions cross their boundary, or "".
func (p *Plan) whyNotJoined(left, right *Shard) string {
	const but = "transactions cross their boundary, but "
	switch m := &p.merging; {
	case p.members > min(p.replicasOf(left), p.replicasOf(right)):
		return fmt.Sprintf(but+"the cluster has %d nodes to spread the data over; unreachable and dead nodes count "+
			"until they are decommissioned", p.members)
	case m.exceedJoinedSize(left, right):
		return fmt.Sprintf(but+"together they have about %s, and the limit is %s (%d times split.size)",
			words.Size(bytesTogether(left, right)), words.Size(joinedSizeFactor*m.SplitSize), joinedSizeFactor)
	case m.needLoadBoundary(left, right):
		return fmt.Sprintf(but+"a split by load has created it; it stays until their load is below %.0f requests per second",
			m.loadMax())
	}
	return ""
}

// areJoined reports whether two shards are to be merged because of transactions, once that has held for long enough.
func (p *Plan) areJoined(left, right *Shard) bool {
	return p.merging.Joined(left, right) && p.members <= min(p.replicasOf(left), p.replicasOf(right))
}

// isJoinRecorded reports whether the record would postpone the split of the merged shard.
func (p *Plan) isJoinRecorded(left, right *Shard) bool {
	return p.areJoined(left, right) && p.merging.Crossings.Joins(spanTogether(left, right))
}

func spanTogether(left, right *Shard) shard.Span {
	return shard.Span{Start: left.Descriptor.Span.Start, End: right.Descriptor.Span.End}
}

// NextCrossings returns what the record of MergePolicy.Crossings should be. The caller stores it if it differs, and
// passes it to later plans. The record is empty while the rules are off.
func (p *Plan) NextCrossings(shards []*Shard) crossing.Record {
	record := p.merging.Crossings
	if record == nil {
		return crossing.Record{}
	}
	var change crossing.Change
	for _, s := range shards {
		span := s.Descriptor.Span
		if s.FromLoadSplit && p.isOnAllNodes(s) {
			change.AddLoadBoundaries = append(change.AddLoadBoundaries, span.Start)
		}
		if !p.isLive(s.Leader) || s.InFlight != nil {
			continue // its span may be out of date
		}
		change.RemoveLoadBoundaries = append(change.RemoveLoadBoundaries, record.LoadBoundariesWithin(span)...)
		switch {
		case s.Crossings.Verdict == crossing.Clear:
			change.Release = append(change.Release, span)
		case s.Crossings.Verdict == crossing.Crossed && p.isOnAllNodes(s):
			change.Join = append(change.Join, span)
		}
		if s.Before != nil && s.MergeableFor >= p.merging.After && p.areJoined(s.Before, s) {
			change.Join = append(change.Join, spanTogether(s.Before, s))
		}
	}
	return record.With(change)
}
