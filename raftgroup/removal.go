package raftgroup

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
)

// ErrRemoved means that the replica was removed from its shard, and that this is final.
var ErrRemoved = errors.New("the replica was removed from its shard")

// removal is what a group knows of removed replicas, its own among them. Its own evidence is in the mailbox
// (mailbox.nextAllowedReplica), because it wakes the group. CockroachDB calls the erasure of such replicas replica GC.
//
// # The simple case
//
// A shard removes replica 3, which is on node n3. The leader stops sending entries to it, so replica 3 may never apply
// its own removal. The leader that applies the removal therefore sends it a notice, and n3 erases the replica.
//
// In place of its records, log and data it leaves a replica tombstone, with the lowest ID that the shard may use on n3
// again. Without that a delayed message would create replica 3 anew, with an empty log and no memory of its votes.
//
// # Evidence
//
// A replica is erased only on evidence that stays true for ever, because nothing brings the data back. Silence is none.
// Replica IDs are given in ascending order and never twice, so there are two kinds, besides the end of the whole shard
// by a recovery (Host.GiveUp) or a merge (merge.go):
//
//   - An applied descriptor does not list the replica, and its next replica ID is higher (shard.Descriptor.WasRemoved).
//     One that lists 1, 2 and 4, and has the next ID 5, proves that 3 was removed. It says nothing about replica 5,
//     which may have been added since. The replica finds this in its own state, or a member tells it.
//   - A message to a higher replica ID of the shard arrives on this node. The shard gives n3 replica 5 only when
//     replica 3 was removed.
//
// # If the notice is lost
//
// A member that gets any message from a removed replica answers with another notice. But if n3 was away, its leader has
// forgotten it, and a learner without a leader sends nothing. So a replica that has heard of no leader for two election
// timeouts inquires: it asks the nodes, one after the other, whether it was removed. A replica that has stopped does so
// too. And so does one that stays frozen, whoever leads it, because a majority of its shard may be orphans (merge.go).
//
// It asks the nodes of the members that it knows first, because they learn of a removal first. Then it asks all other
// nodes, because every one of those members may have left the shard too. With each pass over all nodes the interval
// doubles, so a shard without a majority costs next to nothing.
//
// # Data that may still be needed
//
// A recovery makes one replica its shard's only voter, and removes all others. They may have acknowledged writes that
// the recovered replica lacks. So before such a replica is erased, a copy of its store is set aside
// (storage.Engine.SetAside). Most replicas of a node learn of a recovery at about the same time, so one copy is made
// for all of them, setAsideDelay after the first.
//
// The evidence tells the two kinds of removal apart. Replica IDs grow by one with each new replica, but a recovery
// leaves a gap of at least shard.RecoveryJump. So replica 3 was removed as usual if the next allowed ID is 5, and by a
// recovery if that is two million. The gap stays, however late the replica learns of its removal, and whatever became
// of the shard since.
//
// Invariant: a replica that was removed by a recovery is erased only when a copy of the store is durable that was begun
// after the replica had stopped. A crash in between brings the replica back. It learns of its removal again, and
// another copy is made.
//
// Data in quarantine differs from that of the other replicas. It is set aside too, because the minority may be right.
// There are three ways in which it could go:
//
//   - Its replica is removed. The removal waits for the copy.
//   - A snapshot replaces it, or absorbs its replica. The snapshot is refused until there is a copy.
//   - A split has no child on this node (split.go). A split cannot wait, so the parent's replica stops.
type removal struct {
	g *Group
	// descriptor has the next replica ID and the members of the applied descriptor, and nothing
	// else. It is nil for a replica without a state. A stored one is never modified.
	descriptor atomic.Pointer[shard.Descriptor]
	noticeTick atomic.Uint64 // the host's tick of the last notice, plus one
	erased     atomic.Bool   // this replica is being erased, or was
	// copying: a copy of the store was asked for, because a recovery has removed this replica.
	// copied: it is complete.
	copying, copied atomic.Bool
	inquiry         inquiry
	frozen          bool // as of the last tick; used on the turn only
	pinned          bool // the last attempt to erase the replica found it pinned; used on the turn only
	quarantined     bool // likewise, in quarantine and without a copy
}

// wasRemoved reports whether d, which may be nil, proves that a replica was removed.
func wasRemoved(d *shard.Descriptor, id shard.ReplicaID) bool { return d != nil && d.WasRemoved(id) }

// nextAllowedOn returns the lowest ID that may follow a removed replica on its node. The shard may
// have given the node another replica already, which the replica tombstone must not forbid.
func nextAllowedOn(d *shard.Descriptor, node shard.NodeID) shard.ReplicaID {
	if m, found := d.ReplicaOn(node); found {
		return m.ID
	}
	return d.NextReplica
}

// publishDescriptor makes known what the applied descriptor proves, also of this replica.
func (r *removal) publishDescriptor() *shard.Descriptor {
	applied := r.g.machine.Descriptor()
	if applied == nil {
		return nil
	}
	d := &shard.Descriptor{NextReplica: applied.NextReplica, Replicas: slices.Clone(applied.Replicas)}
	r.descriptor.Store(d)
	if d.WasRemoved(r.g.replica) { // this is the group's turn: its end looks for nextAllowedReplica
		b := &r.g.mailbox
		b.mu.Lock()
		b.nextAllowedReplica.Store(max(uint64(nextAllowedOn(d, r.g.host.cfg.Node)), b.nextAllowedReplica.Load()))
		b.mu.Unlock()
	}
	return d
}

// noticesPerTickMax bounds the notices that a host sends in one tick. A group sends one. A
// replica that gets none inquires again.
const noticesPerTickMax = 256

// notifyIfRemoved reports whether a replica was removed, and if so sends it a notice. It is safe
// for concurrent use.
func (r *removal) notifyIfRemoved(id shard.ReplicaID, node shard.NodeID) bool {
	d, h := r.descriptor.Load(), r.g.host
	if !wasRemoved(d, id) {
		return false
	}
	if tick := h.ticks.Load() + 1; r.noticeTick.Swap(tick) != tick && h.noticesInTick.Add(1) <= noticesPerTickMax {
		r.notify(id, node, nextAllowedOn(d, node))
	}
	h.sleepers.resumeTicks() // the next tick allows more
	return true
}

// notifyMembers sends notices to members whose removal was just applied, if this replica leads.
func (r *removal) notifyMembers(members []Member) {
	if _, leads := r.g.raft.leads(); !leads {
		return
	}
	for _, m := range members {
		if d := r.descriptor.Load(); wasRemoved(d, m.ID) {
			r.notify(m.ID, m.Node, nextAllowedOn(d, m.Node))
		}
	}
}

func (r *removal) notify(id shard.ReplicaID, node shard.NodeID, nextAllowed shard.ReplicaID) {
	r.g.host.notifyRemoved(r.g.shard, shard.Replica{ID: id, Node: node}, nextAllowed)
}

func (h *Host) notifyRemoved(id shard.ID, r shard.Replica, nextAllowed shard.ReplicaID) {
	h.stats.removalNotices.Add(1)
	h.transport.Send(r.Node, removalBytesMax, func(frame []byte) []byte {
		return appendRemovalNotice(frame, id, r.ID, nextAllowed)
	})
}

// noneAllowed is the next allowed replica ID of a shard that gets no replica ever again.
const noneAllowed shard.ReplicaID = positionMax - 1

// GiveUp removes a replica, on this node or another one, because a recovery has given up its whole
// shard. The caller has proof of that (shard.Descriptor.GaveUp). The replica's store is set aside first.
// The message to another node may be lost; the caller repeats it as long as the node reports the
// replica. GiveUp is safe for concurrent use.
func (h *Host) GiveUp(id shard.ID, r shard.Replica) { h.remove(id, r, noneAllowed) }

// remove passes evidence of its removal to a replica on this node or another one.
func (h *Host) remove(id shard.ID, r shard.Replica, nextAllowed shard.ReplicaID) {
	if r.Node != h.cfg.Node {
		h.notifyRemoved(id, r, nextAllowed)
	} else if g, found := h.Group(id); found && g.replica == r.ID {
		g.removal.learn(nextAllowed)
	}
}

// notifyIfShardEnded answers the inquiry of a replica whose shard has none here. Only two kinds of tombstones say anything about
// other nodes: that of a shard which was given up, and a merged one.
func (h *Host) notifyIfShardEnded(id shard.ID, r shard.Replica) {
	t, _, err := h.engine.Tombstone(id)
	if err == nil && (t.NextReplica == noneAllowed || t.Merged && r.ID < t.NextReplica) {
		h.notifyRemoved(id, r, t.NextReplica)
	}
}

// learn processes evidence that this replica was removed. nextAllowed is the lowest ID that may be
// on the node now. A stopped replica is erased too. learn is safe for concurrent use.
func (r *removal) learn(nextAllowed shard.ReplicaID) {
	if nextAllowed <= r.g.replica {
		return
	}
	b := &r.g.mailbox
	b.mu.Lock()
	if uint64(nextAllowed) <= b.nextAllowedReplica.Load() {
		b.mu.Unlock()
		return
	}
	b.nextAllowedReplica.Store(uint64(nextAllowed))
	r.g.unlockAndWake()
}

// nextAllowedReplica returns the lowest ID that may follow this replica, or 0 if there is nothing
// to erase: no evidence of its removal, or it was erased.
func (r *removal) nextAllowedReplica() shard.ReplicaID {
	if r.erased.Load() {
		return 0
	}
	return shard.ReplicaID(r.g.mailbox.nextAllowedReplica.Load())
}

// erase stops the replica and deletes it from the store.
//
// Invariant: it runs at the start of a turn. Everything that earlier turns have staged is
// committed then, and no snapshot is being installed.
func (r *removal) erase(nextAllowed shard.ReplicaID) {
	g, h := r.g, r.g.host
	if g.stopped == nil { // else the machine knows already
		g.stop(ErrRemoved, &shard.WrongShardError{Shard: g.shard})
		g.machine.Stopped(ErrRemoved)
	}
	if r.pinned = g.isPinned(); r.pinned || r.awaitsCopy(nextAllowed) {
		return
	}
	r.quarantined = r.awaitsQuarantinedCopy()
	if r.quarantined {
		return
	}
	if h.eraseReplica(g, nextAllowed) {
		h.log.Info("a replica was removed", "shard", uint64(g.shard), "replica", uint64(g.replica), "next", uint64(nextAllowed))
		g.machine.Removed()
		h.stats.replicasRemoved.Add(1)
	}
}

// eraseReplica replaces everything that a stopped replica has in the store by its tombstone, in
// one batch, and forgets its group. The batch needs no sync: any later write for the shard is
// behind it in the WAL, and a replica that a crash brings back will learn of its removal again.
//
// It returns false if the replica is not erased yet. The next turn tries again if a split is writing
// a state for it, else the next start does.
func (h *Host) eraseReplica(g *Group, nextAllowed shard.ReplicaID) bool {
	h.createMu.Lock()
	defer h.createMu.Unlock()
	if h.reservedChildren[g.shard] {
		return false
	}
	g.removal.erased.Store(true) // responses that still wait for a sync are not sent
	if err := g.worker.journal.Leave(g.log); err != nil {
		return false // the engine has reported its failure
	}
	b := h.engine.NewBatch()
	if err := h.engine.StageRemoval(b, g.shard, nextAllowed); err != nil {
		b.Close()
		h.log.Error("failed to delete a removed replica's data", "shard", uint64(g.shard), "replica", uint64(g.replica), "error", err)
		return false // it stays stopped, and is tried again after the next start
	}
	if h.engine.Commit(b) != nil {
		return false // the engine has reported its failure
	}
	h.forgetGroup(g)
	return true
}

// forgetGroup makes room for a later replica of the shard. The replica tombstone is visible by
// then, and createLocked looks for it.
func (h *Host) forgetGroup(g *Group) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.groups, g.shard)
	if !g.initialized {
		h.uninitialized--
	}
	h.sorted.Store(nil)
}

// hasTombstone reports whether a replica tombstone forbids the replica.
func (h *Host) hasTombstone(id shard.ID, replica shard.ReplicaID) (bool, error) {
	t, found, err := h.engine.Tombstone(id)
	return found && replica < t.NextReplica, err
}

// The pace of inquiries.
const (
	inquiryAfterTimeouts       = 2  // election timeouts without a leader before the first inquiry
	inquiryIntervalTimeoutsMax = 32 // the longest interval between two inquiries
)

// inquiry is when to ask which node next. Times are the group's clock.
type inquiry struct {
	lastLeader uint64 // when this replica last heard a leader, or led
	nextAt     uint64
	interval   uint64
	nextNode   int // index in nodesToAsk
}

// heardLeader notes messages that only a leader of the current term sends.
func (r *removal) heardLeader(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		if m.GetTerm() >= r.g.raft.term.Load() && !r.frozen {
			r.inquiry = inquiry{lastLeader: r.g.clock}
		}
	}
}

// inquire is called with every tick, and asks the next node if it is time.
func (r *removal) inquire() {
	g, q := r.g, &r.inquiry
	timeout := uint64(g.host.cfg.ElectionTicks)
	if frozen := g.isFrozen(); frozen != r.frozen {
		r.frozen, *q = frozen, inquiry{lastLeader: g.clock}
	}
	if g.clock-q.lastLeader < inquiryAfterTimeouts*timeout || g.clock < q.nextAt {
		return
	}
	if _, leads := g.raft.leads(); leads && g.stopped == nil && !r.frozen {
		*q = inquiry{lastLeader: g.clock}
		return
	}
	nodes := g.nodesToAsk()
	if q.nextNode >= len(nodes) {
		q.nextNode, q.interval = 0, min(2*q.interval, inquiryIntervalTimeoutsMax*timeout)
	}
	q.interval = max(q.interval, timeout)
	q.nextAt = g.clock + q.interval
	if len(nodes) == 0 {
		return
	}
	g.host.stats.removalInquiries.Add(1)
	r.ask(nodes[q.nextNode])
	q.nextNode++
}

// ask asks a node whether the replica was removed. It is safe for concurrent use.
func (r *removal) ask(node shard.NodeID) {
	g := r.g
	g.host.transport.Send(node, removalBytesMax, func(frame []byte) []byte {
		return appendRemovalInquiry(frame, g.shard, g.replica)
	})
}

// nodesToAsk returns the nodes of the known replicas, then the others that the host knows. It is safe for
// concurrent use.
func (g *Group) nodesToAsk() []shard.NodeID {
	var nodes []shard.NodeID
	add := func(n shard.NodeID) {
		if n != g.host.cfg.Node && n != 0 && !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	for _, r := range *g.replicas.nodes.Load() {
		add(r.node)
	}
	for _, n := range g.host.cfg.Nodes() {
		add(n)
	}
	return nodes
}

const (
	// setAsideDelay is how long a copy of the store waits for further replicas that a recovery has removed.
	setAsideDelay = 5 * time.Second
	// setAsideBackoff is the time until the next attempt after one that has failed, for example
	// because the disk is full.
	setAsideBackoff = 30 * time.Second
)

// setAside sets the store aside for replicas that a recovery has removed, and for data in quarantine.
type setAside struct {
	h *Host

	mu      sync.Mutex
	waiting []*Group // stopped
	running bool     // the next copy is scheduled, or being made

	pausedUntil time.Duration // a copy has failed, and awaited asks for no other until then
}

// add makes a copy of the store before g, which has stopped, is erased.
func (s *setAside) add(g *Group) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, g)
	if !s.running {
		s.running = true
		s.h.env.AfterFunc(setAsideDelay, s.h.ingestQueue, s.run)
	}
}

// awaited reports whether a span has data in quarantine that must be set aside before it goes, and if so asks for the
// copy. That has no delay, because the shard may lack a voter meanwhile.
func (s *setAside) awaited(span shard.Span) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.h.cfg.Quarantine.NeedsCopy(span) {
		return false
	}
	if !s.running && s.h.env.Now() >= s.pausedUntil {
		s.running = true
		s.h.ingestQueue.Submit(s.run)
	}
	return true
}

// run makes one copy for all replicas that wait. It blocks on the disk.
func (s *setAside) run() {
	h := s.h
	h.ingesting.RLock()
	defer h.ingesting.RUnlock()
	if h.closed.Load() {
		return
	}
	s.mu.Lock()
	groups := s.waiting
	s.waiting = nil
	s.mu.Unlock()
	dir, err := s.makeCopy(len(groups) > 0)
	next := setAsideDelay
	switch {
	case err != nil:
		h.log.Error("failed to set aside a copy of the store; keeping the data of replicas that are quarantined "+
			"or were removed by a recovery", "error", err)
		next = setAsideBackoff
	case len(groups) == 0:
		h.log.Warn("replacing a replica that differs from the others; a copy of the store was set aside first", "copy", dir)
	default:
		h.log.Warn("a recovery removed replicas from this node; a copy of the store was set aside first", "replicas", len(groups), "copy", dir)
		for _, g := range groups {
			g.removal.copied.Store(true) // the next tick erases the replica
		}
		groups = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, groups...)
	s.running = len(s.waiting) > 0
	if s.running {
		h.env.AfterFunc(next, h.ingestQueue, s.run)
	}
	if err != nil {
		s.pausedUntil = h.env.Now() + setAsideBackoff
	}
}

// makeCopy sets the store aside. The number of copies does not limit a recovery, which an operator has asked for.
func (s *setAside) makeCopy(recovered bool) (dir string, err error) {
	if copies, _ := s.h.engine.SetAsideCopies(); copies >= quarantine.CopiesMax && !recovered {
		return "", fmt.Errorf("its folder set-aside has %d copies; delete one, as `kiloraft doctor` says", copies)
	}
	complete := s.h.cfg.Quarantine.BeginCopy()
	if dir, err = s.h.engine.SetAside(); err == nil {
		complete()
	}
	return dir, err
}

// refuseIfQuarantined returns an error while a snapshot could replace data in quarantine that has no copy. It reads the
// store, and is safe for concurrent use.
func (g *Group) refuseIfQuarantined() error {
	h := g.host
	if h.cfg.Quarantine.IsEmpty() {
		return nil
	}
	state, found, err := h.engine.ReplicaState(g.shard)
	if !found {
		return err
	}
	span := state.Descriptor.Span
	if merge := state.Descriptor.Merge; merge.Phase == shard.MergeOpen {
		if state, found, err = h.engine.ReplicaState(merge.Right); found {
			span.End = state.Descriptor.Span.End
		}
	}
	if h.setAside.awaited(span) {
		return fmt.Errorf("the replica of shard %d is in quarantine, and not set aside yet: %w", g.shard, shard.ErrBusy)
	}
	return err
}

// awaitsQuarantinedCopy is awaitsCopy for data in quarantine. An absorbed replica leaves its data to another one.
func (r *removal) awaitsQuarantinedCopy() bool {
	h := r.g.host
	if h.cfg.Quarantine.IsEmpty() {
		return false
	}
	// The stored span is what goes; a machine that has failed may have another. After an error the erasure fails, too.
	state, found, _ := h.engine.ReplicaState(r.g.shard)
	absorbed, _ := h.hasTombstone(r.g.shard, r.g.replica)
	return found && !absorbed && h.setAside.awaited(state.Descriptor.Span)
}

// awaitsCopy reports whether the store must be set aside before this replica may be erased. The
// first call asks for the copy. The replica has stopped.
func (r *removal) awaitsCopy(nextAllowed shard.ReplicaID) bool {
	if !r.g.initialized || !r.g.replica.RecoveredBefore(nextAllowed) || r.copied.Load() {
		return false
	}
	if !r.copying.Swap(true) {
		r.g.host.setAside.add(r.g)
	}
	return true
}

// atRest reports whether the replica's removal needs no further turn for now. A replica that waits
// for a copy of the store, or for the end of a pin, continues with a tick.
func (r *removal) atRest() bool {
	return r.erased.Load() || r.pinned || r.quarantined || (r.copying.Load() && !r.copied.Load())
}
