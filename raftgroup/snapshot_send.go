package raftgroup

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// outgoingSnapshots are the snapshots that a group sends to followers whose entries the log
// does not have any more.
type outgoingSnapshots struct {
	g          *Group
	deliveries []*snapshotDelivery
}

// snapshotDelivery follows one MsgSnap of raft until its receiver has caught up:
//
//  1. It waits in the transport's queue. It has no view of the engine, so it holds back neither
//     the log nor anything that the engine would delete, and may wait for any time.
//  2. Its turn comes. It opens a view, and the transport sends what is in that: index, term,
//     configuration and data. From here on the log is kept behind the view's index, unless the
//     transfer stalls. A bound on its whole time would make a large shard need one snapshot after the other.
//  3. The receiver has it, or it has failed. raft is told in either case, because a follower in
//     StateSnapshot never times out.
//  4. The log is still kept for the receiver, which needs what follows the snapshot, until it has
//     caught up or makes no progress for a bounded time.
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

func (s *outgoingSnapshots) unreported() (n int) {
	for _, d := range s.deliveries {
		if !d.reported {
			n++
		}
	}
	return n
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
