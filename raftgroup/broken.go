package raftgroup

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// raft panics if its log cannot be read, or if the log or a message contradicts what it knows. That would end
// thousands of sound groups. So all calls that change a RawNode pass through this file. After a panic
// the RawNode is broken: these calls do nothing, it has no Ready, and the replica stops before its turn ends.
//
// Invariant: nothing that raft has done in the call that panicked, or since the last Ready, leaves the RawNode.

// ErrRaftPanicked is why a replica has stopped if raft could not go on.
var ErrRaftPanicked = errors.New("raft has panicked")

// catch is deferred.
func (n *raftNode) catch() {
	if p := recover(); p != nil {
		n.broken = fmt.Errorf("%w: %v", ErrRaftPanicked, p)
	}
}

// stopIfBroken stops the replica if raft has panicked, and reports whether the replica has stopped.
func (g *Group) stopIfBroken() bool {
	if g.raft.broken != nil {
		g.fail(g.raft.broken)
	}
	return g.stopped != nil
}

// start replaces the RawNode, unless raft refuses the log.
func (n *raftNode) start(cfg *raft.Config) error {
	var err error
	n.call(func() {
		var started *raft.RawNode
		if started, err = raft.NewRawNode(cfg); err == nil {
			n.RawNode = started
		}
	})
	if n.broken != nil {
		return n.broken
	}
	return err
}

func (n *raftNode) call(f func()) {
	if n.broken == nil {
		defer n.catch()
		f()
	}
}

func (n *raftNode) Step(m *raftpb.Message) (err error) {
	if n.broken != nil {
		return raft.ErrProposalDropped
	}
	defer n.catch()
	return n.RawNode.Step(m)
}

func (n *raftNode) HasReady() bool { return n.broken == nil && n.RawNode.HasReady() }

// Ready returns an empty Ready if the RawNode is broken.
func (n *raftNode) Ready() (rd raft.Ready) {
	n.call(func() { rd = n.RawNode.Ready() })
	return rd
}

// ApplyConfChange returns nil if the RawNode is broken.
func (n *raftNode) ApplyConfChange(c *raftpb.ConfChangeV2) (cs *raftpb.ConfState) {
	n.call(func() { cs = n.RawNode.ApplyConfChange(c) })
	return cs
}

func (n *raftNode) Campaign() (err error) {
	n.call(func() { err = n.RawNode.Campaign() })
	return err
}

func (n *raftNode) ForgetLeader() (err error) {
	n.call(func() { err = n.RawNode.ForgetLeader() })
	return err
}

func (n *raftNode) Tick()                    { n.call(n.RawNode.Tick) }
func (n *raftNode) ReadIndex(context []byte) { n.call(func() { n.RawNode.ReadIndex(context) }) }
func (n *raftNode) TransferLeader(id uint64) { n.call(func() { n.RawNode.TransferLeader(id) }) }

func (n *raftNode) ReportUnreachable(id uint64) {
	n.call(func() { n.RawNode.ReportUnreachable(id) })
}

func (n *raftNode) ReportSnapshot(id uint64, status raft.SnapshotStatus) {
	n.call(func() { n.RawNode.ReportSnapshot(id, status) })
}
