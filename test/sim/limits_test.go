package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// limitedUser is no client of the workload.
var limitedUser = limits.Target{User: "batch"}

// setUserRate returns when a node has committed the rate of limitedUser, or has refused it.
func (u upgrade) setUserRate(n *Node, rate uint64) (err error) {
	returned := false
	n.node.Limits().Change(func(s *limits.Set) (*limits.Set, error) { return s.With(limits.Limit{Target: limitedUser, Rate: rate}) },
		func(_ *catalog.LimitsRecord, e error) { returned, err = true, e })
	u.Until("the change of the limits returns", func() bool { return returned })
	return err
}

func userRateIn(s *limits.Set) uint64 {
	l, _ := s.Find(limitedUser)
	return l.Rate
}

func (u upgrade) awaitUserRate(rate uint64, nodes ...*Node) {
	u.Until("the nodes have the limit", func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool { return !n.Serving() || userRateIn(n.node.Limits().Current()) != rate })
	})
}

// limitsWithoutMeta changes a limit while a node is down, and starts that node alone after it has caught up.
func limitsWithoutMeta(u upgrade) {
	called, n := u.nodes[0], u.nodes[2]
	u.setPaused("true")
	u.leadAll(called)
	u.Require(u.setUserRate(called, 1) == nil, "the first limit is refused")
	u.awaitUserRate(1, u.nodes...)
	var seen []uint64
	called.node.Limits().Subscribe(func(s *limits.Set) { seen = append(seen, userRateIn(s)) })
	n.Crash(false, 0)
	u.Require(u.setUserRate(called, 2) == nil, "a change needs a node that is down")
	n.Start()
	u.awaitUserRate(2, u.nodes...)
	u.Sleep(3 * time.Second) // nobody has waited for the sync of the copy
	u.Require(slices.Equal(seen, []uint64{1, 2}), "a subscriber has seen the rates %v", seen)

	for _, each := range u.nodes {
		each.Crash(false, 0)
	}
	n.Start()
	u.Until("the node has started", n.Serving)
	for range 2 {
		u.Require(userRateIn(n.node.Limits().Current()) == 2, "the node has lost its limits")
		u.Sleep(2 * time.Second)
	}
	u.nodes[0].Start()
	u.nodes[1].Start()
	u.setPaused("false")
}

// recoverKeepsLimits recovers the meta shard from a replica that has none of the limits which its node enforces. It does that on an
// image of the disk, because the checker allows no log to fork.
func recoverKeepsLimits(u upgrade) {
	called, lagging := u.nodes[0], u.nodes[2]
	u.setPaused("true")
	u.leadAll(called)
	lagging.env.Slow(roundQueues[0], 1000*time.Hour)
	u.Require(u.setUserRate(called, 1) == nil, "the limit is refused")
	lagging.node.Limits().Refresh(func(error) {})
	u.awaitUserRate(1, lagging)
	u.Sleep(time.Second)
	lagging.Crash(false, 0)
	own := lagging.disk.mem.CrashClone(vfs.CrashCloneCfg{})

	replicasRate := func(e *storage.Engine) uint64 {
		v := e.NewView()
		defer v.Close()
		value, _, _, readErr := v.Get(append([]byte{shard.SystemKeyspace}, "limits"...), shard.MaxRevision)
		record, err := catalog.DecodeLimitsRecord(value)
		u.Require(readErr == nil && err == nil, "reading the record: %v, %v", readErr, err)
		return userRateIn(record.Set)
	}
	u.changeStore(lagging, func(e *storage.Engine) error {
		u.Require(replicasRate(e) == 0, "the replica does not lag")
		plans, err := offline.PlanRecovery(e, u.loop.NewEnv("operator", exactClockRate), []shard.NodeID{u.nodes[0].ID, u.nodes[1].ID})
		err = errors.Join(err, offline.Recover(e, plans, func() {}))
		u.Require(err != nil || replicasRate(e) == 1, "the recovery has lost the limit")
		return err
	})
	lagging.disk.replace(own)
	lagging.Start()
	u.setPaused("false")
}
