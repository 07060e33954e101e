package raftgroup

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// incomingSnapshot is the one snapshot that a group may receive and install at a time.
type incomingSnapshot struct {
	g *Group
	// receiving is set from the first byte of a snapshot until it is installed or discarded. It
	// may be used by any goroutine.
	receiving atomic.Bool
	space     snapshotSpace

	// Owned by the group's turn:

	offered    *receivedSnapshot // stepped, and not accepted by raft
	installing *receivedSnapshot // accepted, and not installed
}

// receivedSnapshot is a snapshot all of whose chunks are here.
type receivedSnapshot struct {
	node  shard.NodeID // the sender
	msg   *raftpb.Message
	large bool
	data  *storage.Import
	state storage.ReplicaState
	// releaseSpan gives back what Config.ReserveSpan has reserved; nil if nothing is.
	releaseSpan func()

	responses []*raftpb.Message // of the MsgStorageAppend that installs it
	oldSpan   shard.Span        // covered by the replica before
	absorbed  *shard.Descriptor // of the replica that the installation absorbs; nil if none
}

// ReceiveSnapshot opens a sink for a snapshot, or refuses it. A group receives one snapshot at a
// time, and a node a few large ones. After the disk was found to be full the node refuses large
// ones for a while, and it refuses those that cannot fit (snapshot_space.go).
func (h *Host) ReceiveSnapshot(node shard.NodeID, header []byte, large bool) (SnapshotSink, error) {
	e, rest, err := nextMessage(header)
	if err != nil {
		return nil, err
	}
	if len(rest) > 0 || !e.isRaft() || e.msg.GetType() != raftpb.MsgSnap {
		return nil, fmt.Errorf("%w: the header of a snapshot is not one MsgSnap", shard.ErrMalformed)
	}
	g := h.receiver(node, &e)
	if g == nil {
		return nil, fmt.Errorf("replica %d of shard %d is not here: %w", e.to, e.shard, shard.ErrUnavailable)
	}
	if err := g.refuseOlderSnapshot(node, &e); err != nil {
		return nil, err
	}
	if len(e.startKey) > 0 && h.cfg.Covers(e.shard, e.startKey) {
		// The split that creates the shard, or the removal of another replica, is on its way here.
		// ReserveSpan would find this too, but only after all data was sent.
		return nil, fmt.Errorf("a replica of another shard covers where shard %d starts: %w", e.shard, shard.ErrBusy)
	}
	if err := g.refuseIfQuarantined(); err != nil {
		return nil, err
	}
	if err := g.incomingSnapshot.reserve(large); err != nil {
		return nil, err
	}
	var room uint64
	if large {
		room = h.engine.SnapshotRoom()
		if err := g.incomingSnapshot.space.check(e.msg.GetRejectHint(), room, h.env.Now()); err != nil {
			g.incomingSnapshot.release(large)
			return nil, err
		}
	}
	data, err := h.engine.NewImport(e.shard, e.to)
	if err != nil {
		g.incomingSnapshot.release(large)
		return nil, err
	}
	snapshot := &receivedSnapshot{node: node, msg: e.msg, large: large, data: data}
	return &snapshotSink{g: g, snapshot: snapshot, room: room}, nil
}

// refuseOlderSnapshot refuses a snapshot that holds nothing new, before its data is sent. In its
// place raft gets an append without entries at the snapshot's position. raft's answer tells the
// sender how far this replica is. Without it the sender would send the same snapshot again.
func (g *Group) refuseOlderSnapshot(node shard.NodeID, e *envelope) error {
	md := e.msg.Snapshot.Metadata
	applied := g.Status().Applied
	if md.GetIndex() > applied {
		return nil
	}
	g.pushMessage(incomingMessage{node: node, msg: newMessage(messageFields{kind: raftpb.MsgApp, from: uint64(e.from),
		to: uint64(e.to), term: e.msg.GetTerm(), index: md.GetIndex(), logTerm: md.GetTerm()})})
	return fmt.Errorf("the snapshot is at index %d, and replica %d of shard %d has applied %d: %w", md.GetIndex(), e.to, e.shard, applied, shard.ErrDropped)
}

// reserve takes one of the host's places for snapshots, and the group's. It fails with
// shard.ErrBusy if there is none.
func (s *incomingSnapshot) reserve(large bool) error {
	h := s.g.host
	if large && int64(h.env.Now()) < h.diskFullUntil.Load() {
		return fmt.Errorf("the disk of node %d was full a moment ago: %w", h.cfg.Node, shard.ErrBusy)
	}
	if h.snapshotsIn.Add(1) > snapshotsInMax {
		h.snapshotsIn.Add(-1)
		return fmt.Errorf("%d snapshots are being received: %w", snapshotsInMax, shard.ErrBusy)
	}
	if large && h.largeSnapshotsIn.Add(1) > largeSnapshotsInMax {
		h.snapshotsIn.Add(-1)
		h.largeSnapshotsIn.Add(-1)
		return fmt.Errorf("%d large snapshots are being received: %w", largeSnapshotsInMax, shard.ErrBusy)
	}
	if !s.receiving.CompareAndSwap(false, true) {
		h.snapshotsIn.Add(-1)
		if large {
			h.largeSnapshotsIn.Add(-1)
		}
		return fmt.Errorf("another snapshot for shard %d is under way: %w", s.g.shard, shard.ErrBusy)
	}
	return nil
}

// release gives back what reserve has taken.
func (s *incomingSnapshot) release(large bool) {
	s.receiving.Store(false)
	s.g.host.snapshotsIn.Add(-1)
	if large {
		s.g.host.largeSnapshotsIn.Add(-1)
	}
}

// snapshotSink is used by one goroutine of the transport, outside the group's turn.
type snapshotSink struct {
	g        *Group
	snapshot *receivedSnapshot
	room     uint64 // of the disk, when a large snapshot began
	ended    sync.Once
}

// Add writes the next chunk. If the disk fails to store it, because it is full for example, only
// this snapshot is refused. What was written of it is deleted, and the store is as it was.
func (k *snapshotSink) Add(chunk []byte) error {
	s, h := k.snapshot, k.g.host
	err := s.data.Add(chunk)
	switch {
	case err == nil && !s.large && !s.data.Small():
		return fmt.Errorf("%w: a snapshot of shard %d is larger than was announced", shard.ErrMalformed, k.g.shard)
	case err == nil || errors.Is(err, shard.ErrMalformed):
		return err
	}
	h.diskFullUntil.Store(int64(h.env.Now() + diskFullPause))
	k.g.incomingSnapshot.space.failed(k.snapshot.msg.GetRejectHint(), k.room, h.env.Now())
	h.log.Error("cannot write a snapshot to disk; rejecting it", "shard", uint64(k.g.shard), "error", err)
	return fmt.Errorf("the disk of node %d: %w: %w", h.cfg.Node, err, shard.ErrBusy)
}

// Finish checks the snapshot and passes it to the group. Its message is in the mailbox before
// the sender learns that it arrived, and so before any append that relies on it.
func (k *snapshotSink) Finish() error {
	s := k.snapshot
	state, err := s.data.Finish()
	if err == nil {
		err = s.check(k.g.shard, state)
	}
	if err != nil {
		k.Abort(err)
		return err
	}
	s.state = state
	k.g.incomingSnapshot.space.stored()
	err = shard.ErrUnavailable // if it was aborted meanwhile
	k.ended.Do(func() { err = k.passToGroup() })
	return err
}

// passToGroup reserves the snapshot's span first. From the moment raft may accept the snapshot, no
// other replica of this node may begin to cover a part of the span: the installation would delete
// that replica's data.
func (k *snapshotSink) passToGroup() error {
	release, err := k.g.host.cfg.ReserveSpan(&k.snapshot.state)
	if err != nil {
		k.g.incomingSnapshot.discard(k.snapshot)
		return err
	}
	k.snapshot.releaseSpan = release
	// The span is free between the end of the replica's pin and releaseAbsorbed, and nothing would delete the snapshot's data.
	if err = k.g.refuseIfAbsorbed(); err == nil {
		err = k.g.push(func(m *mail) { m.snapshot = k.snapshot })
	}
	if err != nil {
		k.g.incomingSnapshot.discard(k.snapshot)
	}
	return err
}

func (k *snapshotSink) Abort(error) {
	k.ended.Do(func() { k.g.incomingSnapshot.discard(k.snapshot) })
}

// check compares the snapshot's state with the message that announced it. raft takes index, term
// and configuration from the message.
func (s *receivedSnapshot) check(id shard.ID, state storage.ReplicaState) error {
	md := s.msg.Snapshot.Metadata
	if state.Descriptor.ID != id || state.Applied != md.GetIndex() || state.AppliedTerm != md.GetTerm() {
		return fmt.Errorf("%w: a snapshot of shard %d at (%d, %d) was announced as shard %d at (%d, %d)", shard.ErrMalformed,
			state.Descriptor.ID, state.Applied, state.AppliedTerm, id, md.GetIndex(), md.GetTerm())
	}
	if err := md.ConfState.Equivalent(confState(state.Descriptor.Replicas)); err != nil {
		return fmt.Errorf("%w: the snapshot's configuration is not its descriptor's: %w", shard.ErrMalformed, err)
	}
	if _, ok := state.Descriptor.Replica(shard.ReplicaID(s.msg.GetTo())); !ok {
		return fmt.Errorf("%w: the snapshot's configuration does not list its receiver %d", shard.ErrMalformed, s.msg.GetTo())
	}
	return nil
}

// step offers the snapshot to raft. If raft accepts it, the next Ready has it.
func (s *incomingSnapshot) step(r *receivedSnapshot) {
	if !s.g.heardFrom(shard.ReplicaID(r.msg.GetFrom()), r.node) {
		s.discard(r)
		return
	}
	if err := s.g.refuseIfQuarantined(); err != nil { // the quarantine began during the transfer
		s.discard(r)
		return
	}
	s.g.removal.heardLeader(r.msg)
	s.offered = r
	_ = s.g.raft.Step(r.msg)
	s.g.promiseTo(r.msg, r.node, 0) // when the stream began the node may have run another incarnation
}

// discardUnaccepted discards the snapshot that raft was offered, if it has no use for it.
func (s *incomingSnapshot) discardUnaccepted() {
	if r := s.offered; r != nil {
		s.offered = nil
		s.discard(r)
	}
}

// discard gives up a snapshot that is not installed.
func (s *incomingSnapshot) discard(r *receivedSnapshot) {
	s.g.host.stats.snapshotsDiscarded.Add(1)
	s.close(r)
}

// close releases the snapshot's span, files and place.
func (s *incomingSnapshot) close(r *receivedSnapshot) {
	if r.releaseSpan != nil {
		r.releaseSpan()
	}
	if err := r.data.Close(); err != nil {
		s.g.host.log.Warn("failed to delete a received snapshot", "shard", uint64(s.g.shard), "error", err)
	}
	s.release(r.large)
}
