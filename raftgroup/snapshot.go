package raftgroup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// snapshotDelivery follows one MsgSnap of raft until its receiver has caught up. A snapshot is a copy of a replica's
// state, for a follower that needs entries which the leader's log no longer has. TiKV and CockroachDB use the same
// word. The transcript testdata/snapshot.txt shows one.
//
// # The simple case
//
// Node n3 returns with a log that ends at entry 100. The leader on n1 has applied entry 900, and its log begins at 501.
// So raft asks for a snapshot at 900, and wraps it in a MsgSnap. n3 replaces its state with the snapshot, acknowledges
// 900, and gets entries from 901 on.
//
// But a shard may have gigabytes, so its data cannot be part of a message. And when a node returns, thousands of groups
// may ask for a snapshot at once.
//
// # Sending
//
//  1. raft gets only an index, a term and a configuration (announce). Its MsgSnap waits in the transport's queue. It
//     has no view of the engine yet, so it holds back neither the log nor anything that the engine would delete, and
//     may wait for any time.
//  2. When the transport is ready, the delivery opens a view (open). The leader may have applied entry 950 by then.
//     Index, term, configuration and data are all read from that one view, so n3 gets a consistent snapshot at 950. The
//     data follows the message in chunks, on a stream of its own.
//  3. The receiver has it, or the transfer has failed. raft is told in either case, because it sends no entries to a
//     follower in StateSnapshot, and that state never times out. A success is reported only when n3 has acknowledged
//     950 to raft, or after 1.5 s. Otherwise raft would go on from 900, find the log truncated, and ask
//     for another snapshot (outgoingSnapshots.tick).
//  4. n3 catches up from the log.
//
// From step 2 on the log is kept after entry 950. If the transfer takes a minute and the log were truncated up to entry
// 2,000 meanwhile, n3 would need the next snapshot as soon as it has this one. A limit on the whole time would do the
// same to every large shard. So the log is kept while the transfer, and then the receiver, makes progress (keptAfter).
// It may grow to 256 MiB plus twice the bytes sent, as far as the disk allows (logBytesMax).
//
// # Receiving
//
// The receiver decides from the header whether it wants the data at all (Host.ReceiveSnapshot, snapshot_limits.go). It
// collects the chunks outside the group's turn, beside the replica's old state, and offers the MsgSnap to raft only
// when all of them are there and match the header. So a transfer that breaks changes nothing.
//
// An installation deletes the replica's old keys, and replaces all keys of the snapshot's span. So no other replica on
// the node may own any of them, except the frozen one that it absorbs (merge.go). For example, shard s5 has split off
// s6 with the keys [m,z), and n3's replica of s5 still covers [a,z). A snapshot of s6 is refused until that replica has
// applied the split, has installed a later snapshot, or is gone. The span is reserved from before raft may accept the
// snapshot until it is installed or discarded (Config.ReserveSpan).
//
// # Installing
//
// A snapshot that raft has accepted is installed before the entries that raft asks to store with it (stageInstall). The
// data, the state and the deletion of the old log are one atomic batch or ingest. So a crash leaves the old replica,
// perhaps with the new term, or the new one. The acknowledgement leaves only when the installation is durable.
//
// A small snapshot, below 256 KiB, is committed at once, as a batch of its own that has the term and the vote too. The
// round's sync covers it. An ingest would cost several syncs and a manifest update, and a cluster of a thousand small
// shards would pay for two thousand of them while it forms.
//
// A large snapshot is ingested: its files become tables of the engine. That takes long, and is not in the order of the
// WAL. If a snapshot from term 8 were ingested while the replica's new term was not synced yet, a crash could leave a
// replica in term 7 with a state from term 8. So term and vote are made durable first, and the group is parked, while
// its worker runs the other groups:
//
//	turn              stage term and vote; park the group
//	the sync is done  submit the ingest to a queue of its own
//	the ingest ends   put the result into the mailbox, and the group into the run queue
//	next turn         take over the installed state; send the responses
//
// Nothing later of the group is stepped or appended in between.
type snapshotDelivery struct {
	g       *Group
	replica shard.ReplicaID // the receiver
	node    shard.NodeID
	msg     *raftpb.Message // as raft made it

	// index is the applied index of the open view, or a lower one; 0 while there is no view.
	index atomic.Uint64
	// bytesSent counts the bytes of chunks that were read since the view was opened.
	bytesSent atomic.Uint64

	// Owned by the group's turn. Times are the group's clock:

	advancedAt  uint64 // when a tick first found an open view, or last found progress; 0 if none has
	matchSeen   uint64 // the receiver's match index at advancedAt, once it has the snapshot
	bytesSeen   uint64 // bytesSent at advancedAt
	deliveredAt uint64 // when the transport reported success; 0 if it has not
	reported    bool   // raft was told that the snapshot has arrived
}

// outgoingSnapshots are the snapshots that a group sends to followers whose entries the log
// does not have any more.
type outgoingSnapshots struct {
	g          *Group
	deliveries []*snapshotDelivery
}

// announce implements raft.Storage.Snapshot. It is called on the group's turn, within a Step.
// raft uses index, term and configuration for nothing but the receiver's progress. What is sent
// is read later, and is never older.
func (s *outgoingSnapshots) announce() (*raftpb.Snapshot, error) {
	g := s.g
	d := g.machine.Descriptor()
	// raft panics on any other error.
	if d == nil || s.unreported() >= snapshotsPerGroupMax || g.host.snapshotsOut.Load() >= snapshotsOutMax ||
		g.host.cfg.Withholds(d.Span) {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(g.applied.Index), Term: new(g.applied.Term), ConfState: confState(d.Replicas)}}, nil
}

// send puts a MsgSnap into the transport's queue.
func (s *outgoingSnapshots) send(m *raftpb.Message) {
	g, replica := s.g, shard.ReplicaID(m.GetTo())
	d := &snapshotDelivery{g: g, replica: replica, node: g.replicas.nodeOf(replica), msg: m}
	refused := s.refuse(d)
	s.deliveries = slices.DeleteFunc(s.deliveries, func(o *snapshotDelivery) bool { return o.replica == replica && o.reported })
	s.deliveries = append(s.deliveries, d)
	g.host.snapshotsOut.Add(1)
	if refused != nil {
		d.finish(refused)
		return
	}
	g.host.transport.SendSnapshot(d.node, d.open, d.finish)
}

func (s *outgoingSnapshots) refuse(d *snapshotDelivery) error {
	if d.node == 0 {
		return fmt.Errorf("the node of replica %d is not known", d.replica)
	}
	if s.underWay(d.replica) != nil {
		return fmt.Errorf("a snapshot to replica %d is under way", d.replica)
	}
	return nil
}

// open opens the view that is to be sent. It is called outside the group's turn, perhaps more than
// once, and may read the disk.
func (d *snapshotDelivery) open() (OutgoingSnapshot, error) {
	g := d.g
	if g.host.closed.Load() || g.Status().Err != nil {
		return OutgoingSnapshot{}, shard.ErrUnavailable
	}
	// Truncation must not pass the view's index before that is known.
	d.index.Store(max(g.Status().Applied, 1))
	d.bytesSent.Store(0)
	view := storage.NewReplicaSnapshot(g.host.engine, g.shard)
	s, err := d.read(view)
	if err != nil {
		d.index.Store(0)
		_ = view.Close()
		return OutgoingSnapshot{}, err
	}
	return s, nil
}

func (d *snapshotDelivery) read(view *storage.Snapshot) (OutgoingSnapshot, error) {
	g := d.g
	state, ok, err := view.State(g.shard)
	switch {
	case err != nil:
		return OutgoingSnapshot{}, err
	case !ok:
		return OutgoingSnapshot{}, fmt.Errorf("the replica was removed: %w", shard.ErrUnavailable)
	case g.host.cfg.Withholds(state.Descriptor.Span):
		return OutgoingSnapshot{}, fmt.Errorf("the replica's data is withheld: %w", shard.ErrUnavailable)
	case g.Term() != d.msg.GetTerm() || state.AppliedTerm > d.msg.GetTerm():
		// The message counts as one of the term's leader. In a later term another leader knows
		// what the receiver lacks.
		return OutgoingSnapshot{}, fmt.Errorf("term %d, in which the snapshot was asked for, has ended: %w", d.msg.GetTerm(), shard.ErrDropped)
	}
	receiver, listed := state.Descriptor.Replica(d.replica)
	if !listed || receiver.Node != d.node {
		return OutgoingSnapshot{}, fmt.Errorf("the snapshot's configuration does not list replica %d: %w", d.replica, shard.ErrDropped)
	}
	if err := g.refuseIfAbsorbed(); err != nil { // the view may have what the left shard has written since
		return OutgoingSnapshot{}, err
	}
	small, err := view.Small(g.shard)
	if err != nil {
		return OutgoingSnapshot{}, err
	}
	m := proto.CloneOf(d.msg)
	m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(state.Applied), Term: new(state.AppliedTerm), ConfState: confState(state.Descriptor.Replicas)}}
	if !small && g.host.engine.Gate().IsActive(clusterversion.V15) {
		m.RejectHint = new(g.host.cfg.SnapshotBytes(g.shard)) // raft does not use the field there
	}
	d.index.Store(state.Applied)
	startKey := state.Descriptor.Span.Start
	var chunks ChunkSource = &viewChunks{shard: g.shard, view: view, bytesSent: &d.bytesSent}
	if !small && receiver.Role == shard.Learner {
		chunks = &yieldingChunks{ChunkSource: chunks, g: g, term: m.GetTerm(), openedAt: g.host.env.Now()}
	}
	return OutgoingSnapshot{
		Header: appendMessage(nil, g.shard, startKey, m, 0, messageBytes(g.shard, startKey, m, 0)),
		Large:  !small,
		Chunks: chunks,
	}, nil
}

// viewChunks is the ChunkSource of a view. The first Next opens the export, and is the first to
// touch the disk. It fails with storage.ErrReplaced if this node has begun to install a snapshot
// over the same keys since the view was opened. raft is told, as after a broken connection.
type viewChunks struct {
	shard     shard.ID
	view      *storage.Snapshot
	bytesSent *atomic.Uint64
	export    *storage.Export
	closed    atomic.Bool
}

func (c *viewChunks) Next() ([]byte, error) {
	if c.closed.Load() {
		return nil, io.ErrClosedPipe
	}
	if c.export == nil {
		x, err := c.view.Export(c.shard)
		if err != nil {
			return nil, err
		}
		c.export = x
	}
	chunk, err := c.export.Next()
	c.bytesSent.Add(uint64(len(chunk)))
	return chunk, err
}

func (c *viewChunks) Close() error {
	if c.closed.Swap(true) {
		return nil
	}
	var err error
	if c.export != nil {
		err = c.export.Close()
	}
	return cmp.Or(err, c.view.Close())
}

// finish processes the transport's report. It is called outside the group's turn.
func (d *snapshotDelivery) finish(err error) {
	g := d.g
	g.host.snapshotsOut.Add(-1)
	if err == nil {
		g.host.stats.snapshotsSent.Add(1)
	} else {
		g.host.stats.snapshotsFailed.Add(1)
	}
	g.pushRequest(request{
		run: func() {
			if err == nil {
				d.deliveredAt, d.advancedAt = max(g.clock, 1), g.clock
				return
			}
			g.host.log.Info("failed to send a snapshot", "shard", uint64(g.shard), "to", uint64(d.replica),
				"error", err)
			s := &g.outgoingSnapshots
			s.deliveries = slices.DeleteFunc(s.deliveries, func(o *snapshotDelivery) bool { return o == d })
			g.raft.ReportSnapshot(uint64(d.replica), raft.SnapshotFailure)
		},
		abandon: func(error) {},
	})
}

// tick looks after all deliveries.
//
// A delivered snapshot is reported to raft when the receiver has acknowledged it to raft, or
// after an election timeout. Reported at once, raft would probe at the index at which it asked
// for the snapshot. The log may not reach back to that any more, and raft would ask for another.
func (s *outgoingSnapshots) tick() {
	if len(s.deliveries) == 0 {
		return
	}
	g := s.g
	_, leads := g.raft.leads()
	s.deliveries = slices.DeleteFunc(s.deliveries, func(d *snapshotDelivery) bool {
		if sent := d.bytesSent.Load(); d.index.Load() > 0 && (d.advancedAt == 0 || sent != d.bytesSeen) {
			d.advancedAt, d.bytesSeen = g.clock, sent
		}
		if d.deliveredAt == 0 {
			return false
		}
		if match := g.raft.progress(d.replica).Match; match > d.matchSeen {
			d.advancedAt, d.matchSeen = g.clock, match
		}
		if !d.reported && (g.raft.progress(d.replica).State != tracker.StateSnapshot ||
			g.clock-d.deliveredAt >= uint64(g.host.cfg.ElectionTicks)) {
			d.reported = true
			g.raft.ReportSnapshot(uint64(d.replica), raft.SnapshotFinish)
		}
		return d.reported && (!leads || d.caughtUp() || g.clock-d.advancedAt > catchUpHoldsTicks)
	})
}

func (s *outgoingSnapshots) unreported() (n int) {
	for _, d := range s.deliveries {
		if !d.reported {
			n++
		}
	}
	return n
}

// any reports whether snapshots of this group wait or are being sent.
func (s *outgoingSnapshots) any() bool { return len(s.deliveries) > 0 }

// underWay returns the delivery to a replica whose end raft was not told, or nil.
func (s *outgoingSnapshots) underWay(id shard.ReplicaID) *snapshotDelivery {
	for _, d := range s.deliveries {
		if d.replica == id && !d.reported {
			return d
		}
	}
	return nil
}

// caughtUp reports whether the receiver has all that this leader has applied.
func (d *snapshotDelivery) caughtUp() bool {
	pr := d.g.raft.progress(d.replica)
	return pr.State == tracker.StateReplicate && pr.Match >= d.g.applied.Index
}

// isReachable reports whether the receiver answers, or at least its node does. A replica is silent during the ingest.
func (d *snapshotDelivery) isReachable() bool {
	_, supported := d.g.host.support.supportedBy(d.node)
	return supported || d.g.isActive(d.replica)
}

// logBytesMax returns the size up to which the log is kept for receivers. The log grows by the writes during a
// transfer, so a fixed bound would give a large shard one snapshot after the other. This one lets a shard be written
// twice as fast as its snapshot is sent, unless the disk lacks the space.
func (s *outgoingSnapshots) logBytesMax() int64 {
	h := s.g.host
	var sent uint64
	for _, d := range s.deliveries {
		sent = max(sent, d.bytesSent.Load())
	}
	least := snapshotHoldsTimes * h.cfg.LogBytesMax
	return max(least, min(least+snapshotHoldsPerByte*int64(sent), h.longLogs.room.Load()))
}

// keepsLog reports whether the log is kept for a receiver.
func (s *outgoingSnapshots) keepsLog() bool { return s.keptAfter() != ^uint64(0) }

// keptAfter returns the index behind which the log must be kept for receivers; the largest index
// if for none. A receiver needs what follows its snapshot, and then what follows what it has.
func (s *outgoingSnapshots) keptAfter() uint64 {
	kept := ^uint64(0)
	for _, d := range s.deliveries {
		index := d.index.Load()
		switch {
		case index == 0:
			continue
		case d.deliveredAt > 0 && !d.isReachable():
			continue
		case d.deliveredAt > 0:
			index = max(index, s.g.raft.progress(d.replica).Match)
		case d.advancedAt > 0 && s.g.clock-d.advancedAt > snapshotHoldsTicks:
			continue
		}
		kept = min(kept, index)
	}
	return kept
}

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
// ones for a while, and it refuses those that cannot fit (snapshot_limits.go).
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

// ingestedSnapshot is the end of a large installation.
type ingestedSnapshot struct {
	snapshot *receivedSnapshot
	err      error
}

// parked reports whether a large snapshot is being installed. A small one is installed within the
// call that accepts it.
func (s *incomingSnapshot) parked() bool { return s.installing != nil }

// stageInstall installs a small snapshot, or parks the group for a large one.
func (s *incomingSnapshot) stageInstall(r *round, m *raftpb.Message) {
	g, accepted := s.g, s.offered
	if accepted == nil || m.Snapshot.Metadata.GetIndex() != accepted.state.Applied {
		panic(fmt.Sprintf("raftgroup: shard %d installs a snapshot at %d that was not received", g.shard, m.Snapshot.Metadata.GetIndex()))
	}
	s.offered, s.installing = nil, accepted
	g.dropCommitted()
	g.machine.InstallBegin()
	if err := g.worker.journal.Leave(g.log); err != nil {
		s.fail(err)
		return
	}
	old, ok, err := g.host.engine.ReplicaState(g.shard)
	if err == nil && ok {
		accepted.oldSpan = old.Descriptor.Span
		accepted.absorbed, err = accepted.data.AbsorbRight(&old.Descriptor)
	}
	if err == nil && accepted.data.Small() {
		err = s.installSmall(m)
	}
	switch {
	case err != nil:
		s.fail(err)
	case accepted.data.Small():
		s.takeOver()
		g.markUnsynced(r)
	default:
		g.stageHardState(r, m)
		g.markUnsynced(r)
		accepted.responses = m.Responses
		r.waiters = append(r.waiters, syncWaiter{group: g, snapshot: accepted})
	}
}

func (s *incomingSnapshot) installSmall(m *raftpb.Message) error {
	g := s.g
	b := g.host.engine.NewBatch()
	if err := s.installing.data.StageInstall(b, s.installing.oldSpan); err != nil {
		b.Close()
		return err
	}
	if hs, changed := g.changedHardState(m); changed {
		g.log.SetHardState(b, hs)
	}
	return g.host.engine.Commit(b)
}

// fail stops the replica, which abandons the installation.
func (s *incomingSnapshot) fail(err error) { s.g.fail(fmt.Errorf("install snapshot: %w", err)) }

// ingest installs a large snapshot. It runs on the host's ingest queue.
func (s *incomingSnapshot) ingest(r *receivedSnapshot) {
	g, h := s.g, s.g.host
	h.ingesting.RLock()
	defer h.ingesting.RUnlock()
	if h.closed.Load() {
		return // Group.shutDown discards the snapshot
	}
	err := r.data.Install(r.oldSpan)
	g.mailbox.mu.Lock()
	if g.mailbox.closed != nil {
		g.mailbox.mu.Unlock()
		return
	}
	g.mailbox.ingested = &ingestedSnapshot{snapshot: r, err: err}
	g.mailbox.mu.Unlock()
	// The group has stayed marked as queued while it was parked, so nothing else could put it back
	// into the run queue.
	g.worker.enqueue(g)
}

// finishIngest is called on the first turn after the ingest.
func (s *incomingSnapshot) finishIngest(i *ingestedSnapshot) {
	if i.err != nil {
		s.fail(i.err)
		return
	}
	s.takeOver()
	w := syncWaiter{group: s.g, instance: s.g.raft.instance, responses: i.snapshot.responses}
	w.release()
}

// takeOver makes the installed state the group's.
func (s *incomingSnapshot) takeOver() {
	g, r := s.g, s.installing
	s.installing = nil
	g.log.Reset(r.state.Applied, r.state.AppliedTerm)
	g.applied = Position{Index: r.state.Applied, Term: r.state.AppliedTerm}
	state := r.state
	g.machine.InstallEnd(&state)
	g.host.releaseAbsorbed(r.absorbed)
	g.loadMembers()
	g.proposals.resolveInstalled()
	s.close(r)
	g.host.stats.snapshotsInstalled.Add(1)
	g.host.markInitialized(g)
}

// abandonInstall discards the snapshot that is being installed, if any, when the group stops.
func (s *incomingSnapshot) abandonInstall() {
	if r := s.installing; r != nil {
		s.installing = nil
		s.g.machine.InstallEnd(nil)
		s.discard(r)
	}
}
