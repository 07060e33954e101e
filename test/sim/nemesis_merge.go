package sim

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// mergeTimeout is the time for which a node's router repeats a request for a merge.
const mergeTimeout = 5 * time.Second

// firstUserShard is its place among the shards in order of span.
const firstUserShard = 1

// mergesMax bounds the merges that the nemesis asks for, and so the cost of a run.
const mergesMax = 16

// lacksBorder reports whether a run needs more merges, and has no neighbours left that are on the same nodes. A split makes some.
func (n *Nemesis) lacksBorder() bool {
	all, ck := n.cluster.shards(), n.cluster.checker
	if !n.faults.Has(MergeShards) || len(ck.merges.absorbed) >= mergesMin || n.activeSplits > 0 {
		return false
	}
	for i := firstUserShard + 1; i < len(all); i++ {
		if slices.Equal(nodesOf(&all[i-1]), nodesOf(&all[i])) {
			return false
		}
	}
	return true
}

// mergeSoonAt may take back a split before all nodes have applied it, and before placement moves the child away.
func (n *Nemesis) mergeSoonAt(key []byte) {
	c := n.cluster
	if !n.faults.Has(MergeShards) || c.loop.rand.IntN(4) > 0 && !n.changesOnly {
		return
	}
	c.loop.After(c.loop.between(0, 100*time.Millisecond), "merge", func() {
		if !n.stopped && bytes.Equal(c.descriptorOf(key).Span.Start, key) && n.mergeAt(key) {
			n.injected[MergeShards]++
		}
	})
}

// mergeShards asks for a merge at a random border. Mostly that is one whose shards can merge as they are.
func (n *Nemesis) mergeShards() bool {
	l, all := n.cluster.loop, n.cluster.shards()
	anyBorder := l.rand.IntN(8) == 0
	for _, i := range l.rand.Perm(len(all)) {
		if i > firstUserShard && (anyBorder || all[i-1].CheckMerge(&all[i]) == nil) {
			return n.mergeAt(all[i].Span.Start)
		}
	}
	return false
}

// mergeAt makes one request about a border, at a random node. Mostly it is for the merge, to left or to placement. Otherwise it keeps the border, or frees it.
func (n *Nemesis) mergeAt(key []byte) bool {
	l, contact := n.cluster.loop, n.randomNode()
	if !contact.Serving() || len(n.cluster.checker.merges.absorbed) >= mergesMax {
		return false
	}
	left, right := n.cluster.neighboursAt(key)
	cmd := shard.NewMerge(left, right)
	cmd.EvenIfKept = !right.Mergeable && l.rand.IntN(8) > 0
	switch dice := l.rand.IntN(20); {
	case dice < 2:
		keep := shard.NewKeep(right)
		keep.Mergeable = !right.Mergeable
		contact.node.Router().Do(keep, mergeTimeout, func(_ shard.Result, err error) {
			n.event("the start of shard %d is to be mergeable: %v: %v", right.ID, keep.Mergeable, err)
		})
		return true
	case dice < 5 && n.mayAskPlacement():
		op := catalog.Operation{Shard: right.ID, Merge: &catalog.Merge{Left: left.ID, Key: key, Epoch: right.Epoch}}
		n.event("ask %s for an operation in which shard %d absorbs shard %d", contact.Name, left.ID, right.ID)
		contact.node.Catalog().BeginOperation(op, func(op catalog.Operation, err error) { n.event("operation %d on shard %d: %v", op.ID, right.ID, err) })
		return true
	case dice == 5: // a stale epoch: the freeze is refused
		right.Epoch.ConfVersion--
		cmd.Merge.Right = *right
	}
	n.requestMerge(contact, cmd, func(error) {})
	return true
}

// mayAskPlacement reports whether the nemesis may ask for a merge as `kiloraft shard merge` does. Placement may move replicas for it.
func (n *Nemesis) mayAskPlacement() bool {
	c := n.cluster
	return n.faults.Has(RequestPlacement) || len(c.nodes) <= replicationFactor
}

// neighboursAt returns copies of the newest descriptors on both sides of a border in the user keyspace.
func (c *Cluster) neighboursAt(key []byte) (left, right *shard.Descriptor) {
	all := c.shards()
	i := slices.IndexFunc(all, func(d shard.Descriptor) bool { return d.Span.Contains(key) })
	return new(all[i-1].Clone()), new(all[i].Clone())
}

// requestMerge lets a node send a command of shard.KindMerge, and checks the answer.
func (n *Nemesis) requestMerge(contact *Node, cmd shard.Command, done func(error)) {
	if !contact.Serving() {
		done(shard.ErrUnavailable)
		return
	}
	id, right := cmd.Merge.ID, cmd.Merge.Right.ID
	n.event("%s asks shard %d to absorb shard %d, in merge %v", contact.Name, id.Left, right, id)
	contact.node.Router().Do(cmd, mergeTimeout, func(res shard.Result, err error) {
		n.event("merge %v of shard %d and shard %d: %v", id, id.Left, right, err)
		n.checkMergeAnswer(cmd.Merge, res.Value, err)
		done(err)
	})
}

// checkMergeAnswer checks the answer to a merge. merged is the encoded descriptor.
func (n *Nemesis) checkMergeAnswer(asked *shard.MergeCommand, merged []byte, err error) {
	ck := n.cluster.checker
	if errors.As(err, new(*shard.InvalidError)) {
		ck.Fail("merge %v was refused as invalid: %v", asked.ID, err)
	}
	if merge := ck.merges.begun[asked.ID]; merge != nil && errors.As(err, new(*shard.NotReadyError)) && strings.Contains(err.Error(), "was aborted") {
		if merge.toldAborted = true; merge.commit != (logIndex{}) {
			ck.Fail("shard %d has committed merge %v, and a caller is told: %v", asked.ID.Left, asked.ID, err)
		}
	}
	if err != nil {
		return
	}
	d, err := shard.DecodeReplicatedDescriptor(merged)
	if err != nil || ck.merges.absorbed[asked.Right.ID] == nil || !d.Span.Contains(asked.Right.Span.Start) {
		ck.Fail("merge %v was acknowledged with %+v, and no shard has absorbed shard %d: %v", asked.ID, d, asked.Right.ID, err)
	}
}

// moveTogether starts to move one of right's replicas to a node of left. It reports whether there was such a move to make.
func (n *Nemesis) moveTogether(left, right *shard.Descriptor, done func()) bool {
	c := n.cluster
	onlyIn := func(a, b *shard.Descriptor) *Node {
		for _, r := range a.Replicas {
			if _, shared := b.ReplicaOn(r.Node); !shared && r.Role == shard.Voter && c.nodeName(r.Node) != "" {
				return c.nodeNamed(c.nodeName(r.Node))
			}
		}
		return nil
	}
	source, target := onlyIn(right, left), onlyIn(left, right)
	if source == nil || target == nil {
		return false
	}
	n.event("move shard %d from %s to %s", right.ID, source.Name, target.Name)
	(&mover{nemesis: n, shard: right.ID, source: source, target: target, done: done}).schedule()
	return true
}
