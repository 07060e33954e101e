package placement

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/shard"
)

// Two neighbours merge as a Pair:
//
//  1. The caller forms the pair: with ChoosePairs if the shards are small and cold, or with NewPair because an operator asked.
//     Rebalancing and splits leave the shards of a pair alone.
//  2. The smaller shard moves to the nodes of the other, by the relocations of Pair.Relocations.
//  3. Next returns a Merge step for the left shard, once all replicas have caught up.
//
// The caller dissolves a pair as soon as MergeRefusal or WhyNotMerged names a reason. A merge can always be tried later.
//
// Merges and splits do not undo each other. A merged shard has at most a quarter of the size, and a tenth of the load, at which it
// would be split. The halves of a split have more together, and must then stay below these bounds for MergePolicy.After.
// transactions.go has a second reason for a merge, with bounds of its own. split_by_space.go bounds both by the disks.

const (
	// pairsMax bounds the pairs at which ChoosePairs forms no more. Each keeps a shard from serving for a moment.
	pairsMax = 4
	// mergeLoadMax is the number of requests per second from which on two shards are not cold, however high split.load is.
	mergeLoadMax = 250
	// A merged shard must grow by one of these factors before it is split.
	splitSizeFactor = 4
	splitLoadFactor = 10
)

// MergePolicy says which neighbours are merged. With its zero value only those are that an operator names.
type MergePolicy struct {
	// Standby is set while the cluster is a standby, whose shards refuse merges.
	Standby bool
	// Size is the most bytes that two shards have together if they are merged automatically; 0: none are.
	Size uint64
	// After is how long they have been small and cold by then.
	After time.Duration
	// SplitSize and SplitLoad are the bytes and the requests per second from which on a shard is split; 0: unlimited.
	SplitSize, SplitLoad uint64
	// Crossings is the stored record of the rules in transactions.go, which also postpone splits; nil: they are off.
	Crossings *crossing.Record
}

func (m *MergePolicy) bytesMax() uint64 {
	if m.SplitSize == 0 {
		return m.Size
	}
	return min(m.Size, m.SplitSize/splitSizeFactor)
}

func (m *MergePolicy) loadMax() float64 {
	if m.SplitLoad == 0 {
		return mergeLoadMax
	}
	return min(mergeLoadMax, float64(m.SplitLoad)/splitLoadFactor)
}

// SmallAndCold reports whether two neighbours are candidates for an automatic merge. Shard.MergeableFor is
// how long that has held.
func (m *MergePolicy) SmallAndCold(left, right *Shard) bool {
	return m.allows(left, right) && bytesTogether(left, right) <= m.bytesMax() && loadTogether(left, right) < m.loadMax()
}

// allows reports whether two neighbours may be merged automatically for any reason.
func (m *MergePolicy) allows(left, right *Shard) bool {
	return !m.Standby && m.Size > 0 && right.Descriptor.Mergeable && !left.Restoring && !right.Restoring
}

func bytesTogether(left, right *Shard) uint64 { return addSaturated(left.Bytes, right.Bytes) }

func loadTogether(left, right *Shard) float64 {
	return left.Load.weighted() + right.Load.weighted()
}

// Pair is two neighbours that are being merged. Left absorbs Right.
type Pair struct {
	Left, Right *Shard
	// Mover is the one of them that moves to the nodes of the other.
	Mover *Shard
	// Requested is set if an operator asked for the merge. The border may then be a kept one.
	Requested bool
}

// NewPair returns the pair of two neighbours. It takes effect when the caller sets Shard.Pair of both.
func NewPair(left, right *Shard) *Pair {
	if left.Bytes < right.Bytes {
		return &Pair{Left: left, Right: right, Mover: left}
	}
	return &Pair{Left: left, Right: right, Mover: right}
}

// Shards returns the left and the right shard.
func (pair *Pair) Shards() [2]*Shard { return [2]*Shard{pair.Left, pair.Right} }

func (pair *Pair) other(s *Shard) *Shard {
	if s == pair.Left {
		return pair.Right
	}
	return pair.Left
}

// Relocations returns the relocations of Mover that are left, in order.
func (pair *Pair) Relocations() (relocations []Relocation) {
	host := pair.other(pair.Mover)
	sources, targets := votersOnlyIn(pair.Mover, host), votersOnlyIn(host, pair.Mover)
	add := func(source, target shard.NodeID) {
		relocations = append(relocations, Relocation{Source: source, Target: target, Automatic: !pair.Requested,
			Reason: fmt.Sprintf("to merge it with shard %d", host.Descriptor.ID)})
	}
	for i := range max(len(sources), len(targets)) {
		add(nodeAt(sources, i), nodeAt(targets, i))
	}
	for _, r := range pair.Mover.Descriptor.Replicas {
		if r.Role == shard.Learner && !slices.Contains(targets, r.Node) {
			add(r.Node, 0)
		}
	}
	return relocations
}

// nodeAt returns nodes[i], or 0 if there are fewer.
func nodeAt(nodes []shard.NodeID, i int) shard.NodeID {
	if i < len(nodes) {
		return nodes[i]
	}
	return 0
}

// votersOnlyIn returns the nodes on which s has a voter and other has none.
func votersOnlyIn(s, other *Shard) (nodes []shard.NodeID) {
	for _, r := range voters(&s.Descriptor) {
		if o, member := other.Descriptor.ReplicaOn(r.Node); !member || !isVoter(o) {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// ChoosePairs forms the pairs of neighbours that are merged automatically now, and sets Shard.Pair of their shards. blocked
// says that BlocksRebalancing holds for some shard.
func (p *Plan) ChoosePairs(shards []*Shard, blocked bool) (pairs []*Pair) {
	for _, right := range shards {
		if p.pairs >= pairsMax || blocked || p.paused {
			break
		}
		left := right.Before
		if left == nil || !p.isDue(left, right) || left.Pair != nil || right.Pair != nil || !p.eligible(left) || !p.eligible(right) {
			continue
		}
		if pair := NewPair(left, right); p.WhyNotMerged(pair, blocked) == "" && p.PairWaits(pair) == "" {
			left.Pair, right.Pair = pair, pair
			pairs = append(pairs, pair)
			p.pairs++
		}
	}
	return pairs
}

// isDue reports whether two neighbours have been candidates for an automatic merge for long enough.
func (p *Plan) isDue(left, right *Shard) bool {
	return right.MergeableFor >= p.merging.After && (p.merging.SmallAndCold(left, right) || p.isJoinRecorded(left, right))
}

// MergeRefusal returns why two shards cannot be merged even if an operator asks for it, or "".
func (p *Plan) MergeRefusal(pair *Pair) string {
	if p.merging.Standby {
		return "not while the cluster is a standby"
	}
	if why := p.WhyPinSeparates(pair); why != "" {
		return why
	}
	for _, s := range pair.Shards() {
		if why := p.shardRefusesMerge(s); why != "" {
			return why
		}
	}
	joined := !pair.Requested && p.areJoined(pair.Left, pair.Right)
	if bytes, limit := bytesTogether(pair.Left, pair.Right), p.merging.SplitSize; limit > 0 && bytes > limit && !joined {
		return fmt.Sprintf("together they have about %s, and would be split again above %s (setting split.size); deleted keys count until kv.retention has passed",
			words.Size(bytes), words.Size(limit))
	}
	if why := p.whyTooLargeTogether(pair); why != "" {
		return why
	}
	for _, r := range pair.Relocations() {
		n := p.node(r.Target)
		excluded := p.whyExcluded(pair.Mover, n)
		if _, begun := pair.Mover.Descriptor.ReplicaOn(r.Target); n == nil || (begun && excluded == "") {
			continue
		}
		why := cmp.Or(excluded, p.refusal(n.id))
		if why == "" && p.isFull(n, pair.Mover.replicaCost()) {
			why = fmt.Sprintf("node %d has only %s", n.id, FreeSpaceText(n.capacity, n.available))
		}
		if why != "" {
			return fmt.Sprintf("shard %d has to move to node %d first, but %s", pair.Mover.Descriptor.ID, n.id, why)
		}
	}
	return ""
}

// shardRefusesMerge is MergeRefusal for one of the two shards.
func (p *Plan) shardRefusesMerge(s *Shard) string {
	d := &s.Descriptor
	if s.Restoring {
		return fmt.Sprintf("shard %d is being restored", d.ID)
	}
	for _, r := range d.Replicas {
		switch {
		case !p.isLive(r.Node):
			return fmt.Sprintf("shard %d has a replica on node %d, which %s; a merge needs every replica: start that node, or wait until its replicas are replaced",
				d.ID, r.Node, p.silenceText(r.Node))
		case p.mustReplace(r.Node):
			return fmt.Sprintf("shard %d has a replica on node %d, which is being decommissioned; wait until that has moved", d.ID, r.Node)
		}
	}
	return ""
}

// WhyNotMerged returns why placement does not merge two shards by itself, or "". blocked is that of ChoosePairs.
func (p *Plan) WhyNotMerged(pair *Pair, blocked bool) string {
	if why := p.whyNoCandidates(pair.Left, pair.Right); why != "" {
		return why
	}
	if why := p.MergeRefusal(pair); why != "" {
		return why
	}
	switch due := p.isDue(pair.Left, pair.Right); {
	case !due && p.areJoined(pair.Left, pair.Right):
		return fmt.Sprintf("transactions have crossed their boundary for %s, and they are merged after %s (setting merge.after)",
			durationText(pair.Right.MergeableFor), durationText(p.merging.After))
	case !due:
		return fmt.Sprintf("they have been small and cold for %s, and are merged after %s (setting merge.after)",
			durationText(pair.Right.MergeableFor), durationText(p.merging.After))
	case p.paused:
		return "not while placement is paused"
	case blocked:
		return "waiting until no shard lacks voters and no requested move is in progress"
	}
	return p.whyNodesPostponeMerge(pair)
}

// whyNoCandidates returns which bound of the policy two shards exceed, or "".
func (p *Plan) whyNoCandidates(left, right *Shard) string {
	m := &p.merging
	switch bytes, load := bytesTogether(left, right), loadTogether(left, right); {
	case !right.Descriptor.Mergeable:
		return fmt.Sprintf("the boundary at %s is kept; remove it with `kiloraft shard merge`, or release it with `kiloraft shard unsplit`",
			shard.QuoteKey(right.Descriptor.Span.Start))
	case m.Size == 0:
		return "not while the setting merge.size is 0"
	case m.areCrossed(left, right) && !m.SmallAndCold(left, right):
		return p.whyNotJoined(left, right)
	case bytes > m.bytesMax():
		return fmt.Sprintf("together they have about %s, and the limit is %s (setting merge.size, and a quarter of split.size)", words.Size(bytes), words.Size(m.bytesMax()))
	case load >= m.loadMax():
		return fmt.Sprintf("together their load counts as %.0f requests per second, and the limit is %.0f "+
			"(at most a tenth of the setting split.load)", load, m.loadMax())
	}
	return ""
}

// whyNodesPostponeMerge returns which node has something more urgent to do than an automatic merge, or "".
func (p *Plan) whyNodesPostponeMerge(pair *Pair) string {
	for _, r := range slices.Concat(pair.Left.Descriptor.Replicas, pair.Right.Descriptor.Replicas) {
		switch n := p.node(r.Node); {
		case n.slow:
			return fmt.Sprintf("not while node %d is slow", n.id)
		case n.state != shard.Serving:
			return fmt.Sprintf("not while node %d is %v", n.id, n.state)
		}
	}
	mover, host := &pair.Mover.Descriptor, &pair.other(pair.Mover).Descriptor
	if p.survivedNow(host) > p.survivedNow(mover) {
		return fmt.Sprintf("not while shard %d is spread over fewer localities than shard %d", host.ID, mover.ID)
	}
	if p.heldReplicas(pair.other(pair.Mover)) < p.heldReplicas(pair.Mover) {
		return fmt.Sprintf("not while shard %d has fewer replicas on pinned nodes than shard %d", host.ID, mover.ID)
	}
	for _, r := range pair.Relocations() {
		if !p.rebalance {
			return fmt.Sprintf("shard %d has to move first, and does not while the setting placement.rebalance is false", pair.Mover.Descriptor.ID)
		}
		if source, target := p.node(r.Source), p.node(r.Target); source != nil && target != nil && !p.spaceAllowsMove(source, target, pair.Mover.replicaCost()) {
			return fmt.Sprintf("shard %d has to move first, but %s", pair.Mover.Descriptor.ID, p.spaceText(target))
		}
	}
	return ""
}

// PairWaits returns what has to end before two shards can become a pair, or "". All of that ends by itself.
func (p *Plan) PairWaits(pair *Pair) string {
	if p.initialSplitsDue {
		return "waiting until the new cluster has all its shards"
	}
	for _, s := range pair.Shards() {
		d := &s.Descriptor
		// A requested merge takes over the learners of its mover: an earlier driver may have left them, and placement may be paused.
		learners := voterCount(d) != len(d.Replicas) && !(pair.Requested && s == pair.Mover)
		switch {
		case s.Pair != nil || d.Merge.Phase != shard.NoMerge:
			return fmt.Sprintf("waiting until another merge of shard %d has ended", d.ID)
		case s.Relocation != nil || learners || d.IsJoint() || p.NeedsVoters(s):
			return fmt.Sprintf("waiting until the replicas of shard %d have moved", d.ID)
		case s.InFlight != nil:
			return fmt.Sprintf("waiting until shard %d has ended its step: %s", d.ID, s.InFlight.Describe())
		case s.Snapshot.Measuring:
			return fmt.Sprintf("waiting until the leader of shard %d has measured it", d.ID)
		}
	}
	return ""
}

// merge decides that a shard absorbs the right one of its pair.
func (p *Plan) merge(s *Shard) (Step, bool) {
	pair := s.Pair
	if s != pair.Left || !p.eligible(pair.Right) || p.whyMergeWaits(pair) != "" {
		return Step{}, false
	}
	st := s.step(Merge)
	st.Right, st.EvenIfKept = pair.Right.Descriptor, pair.Requested
	return st, true
}

// whyMergeWaits returns why a pair has no Merge step yet, or "". Right serves nothing from its freeze until every replica has
// confirmed that, so no merge begins while one of them lags.
func (p *Plan) whyMergeWaits(pair *Pair) string {
	if pair.Mover.Relocation != nil {
		return fmt.Sprintf("shard %d: %s", pair.Mover.Descriptor.ID, p.explainRelocation(pair.Mover))
	}
	if err := pair.Left.Descriptor.CheckMerge(&pair.Right.Descriptor); err != nil {
		return "waiting: " + err.Error()
	}
	for _, s := range pair.Shards() {
		if !p.isLive(s.Leader) {
			return fmt.Sprintf("waiting until shard %d has a leader", s.Descriptor.ID)
		}
		for _, r := range s.Descriptor.Replicas {
			if r.Node != s.Leader && !s.caughtUp(r.ID) {
				return fmt.Sprintf("waiting until the replica of shard %d on node %d has caught up", s.Descriptor.ID, r.Node)
			}
		}
	}
	return ""
}

// ExplainPair returns what a pair does or waits for.
func (p *Plan) ExplainPair(pair *Pair) string {
	if why := p.whyMergeWaits(pair); why != "" && !pair.isMerging() {
		return why
	}
	return fmt.Sprintf("merging shard %d into shard %d", pair.Right.Descriptor.ID, pair.Left.Descriptor.ID)
}

// isMerging reports whether the pair's Merge step is in flight.
func (pair *Pair) isMerging() bool {
	return pair.Left.InFlight != nil && pair.Left.InFlight.Kind == Merge
}

// mergeText returns why two neighbours are not merged, or how far their merge has come.
func (p *Plan) mergeText(left, right *Shard, blocked bool) string {
	if left.Pair != nil && left.Pair == right.Pair {
		return "in progress: " + p.ExplainPair(left.Pair)
	}
	pair := NewPair(left, right)
	if why := p.WhyNotMerged(pair, blocked); why != "" {
		return why
	}
	if why := p.PairWaits(pair); why != "" {
		return why
	}
	return "other merges go first"
}
