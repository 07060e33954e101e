package replica

import (
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/shardevent"
	"github.com/kiloraft/kiloraft/storage"
)

// stateMachine is a replica as its raft group sees it. The group calls the methods on its
// turn, one at a time.
type stateMachine struct{ *Replica }

var _ raftgroup.Machine = stateMachine{}

// Descriptor returns the applied descriptor, with the changes of this turn.
func (m stateMachine) Descriptor() *shard.Descriptor {
	if !m.machine.Initialized() {
		return nil
	}
	return &m.machine.State().Descriptor
}

// Applied returns the position of the last entry that EndApply covered.
func (m stateMachine) Applied() raftgroup.Position { return m.machine.Applied() }

// Apply applies one operation.
func (m stateMachine) Apply(b *storage.Batch, position raftgroup.Position, op []byte) (raftgroup.Result, error) {
	if m.batch == nil {
		m.batch, m.batchStart, m.applyBegan = b, b.Savepoint(), m.store.slow.now()
	}
	if x := m.source.Load(); x != nil {
		x.applying(machine.KindOf(op))
	}
	restoring, epoch := m.machine.State().Restoring(), m.machine.State().Descriptor.Epoch
	role, total := m.machine.State().Role, m.machine.State().Bytes
	res, err := m.machine.Apply(b, position, op)
	if res.Found && m.shardID == shard.MetaID {
		m.reportMetaWrite(op)
	}
	if m.machine.State().Role != role {
		m.roleChanged(role)
	}
	if m.machine.State().Restoring() != restoring {
		m.restoreChanged()
	}
	if detail, ok := res.Detail.(*shard.Result); ok {
		m.boundResult(&res, detail)
	}
	if res.Child != nil {
		m.children = append(m.children, res.Child)
		m.reportEvents(shardevent.OfBoundary(shardevent.Split, m.shardID, &res.Child.Descriptor))
	}
	if res.Absorbed != nil {
		m.tracker.Inherit(m.machine.State().Bytes - total)
		m.mergeCommitted(res.Absorbed)
		m.reportEvents(shardevent.OfBoundary(shardevent.Merge, m.shardID, res.Absorbed))
	}
	if m.machine.State().Descriptor.Epoch != epoch {
		m.beginDescriptorChange()
	}
	return res, err
}

// reportEvents passes events on if this replica is the leader, also of what its predecessor has left to it. A follower
// may apply a change much later, or again after a restart.
func (m stateMachine) reportEvents(events ...shardevent.Event) {
	if m.leadership.Load().Leader != m.replicaID {
		return
	}
	for _, e := range events {
		m.store.cfg.ShardChanged(e)
	}
}

// MayWait reports whether a follower may apply an operation later. A split has to create the child
// on a majority of the nodes before the child can serve anybody. A merge waits for every node. Steps of a sweep
// are small in the log, and many of them at once would hold up the other groups.
func (m stateMachine) MayWait(op []byte) bool {
	kind := machine.KindOf(op)
	return kind != shard.KindSplit && kind != shard.KindSweep && !kind.IsAboutMerge()
}

// Effort says whether an operation needs a dry run.
func (m stateMachine) Effort(op []byte) raftgroup.Effort { return m.machine.Effort(op) }

// NewDryRun copies the machine. A dry run also reads the cache of recent keys, and nothing else of the replica.
func (m stateMachine) NewDryRun() raftgroup.DryRun { return m.machine.NewDryRun() }

// beginDescriptorChange begins a write of the seqlock before the batch that changes the
// descriptor can be committed. Published ends it.
func (m stateMachine) beginDescriptorChange() {
	if !m.descriptorChanging {
		m.descriptorChanging = true
		m.seq.beginWrite()
	}
}

// resultBytesMax bounds the values that the batches of one turn have read. They are kept
// until the replies, and a batch of a few bytes may read megabytes.
const resultBytesMax = 32 << 20

// boundResult drops the result of a batch past the bound. A batch that wrote nothing may be
// tried again. The caller of one that wrote does not learn the outcome; a later attempt
// does, because it looks the operation up.
func (m stateMachine) boundResult(res *raftgroup.Result, detail *shard.Result) {
	bytes := detail.Bytes()
	switch {
	case m.resultBytes+bytes <= resultBytesMax || bytes == 0:
		m.resultBytes += bytes
		return
	case detail.Revision == 0:
		res.Err = shard.ErrBusy
	default:
		res.Err = shard.ErrUndetermined
	}
	res.Detail = nil
}

// ApplyMembership applies a membership change.
func (m stateMachine) ApplyMembership(_ *storage.Batch, position raftgroup.Position, change []byte) (bool, raftgroup.Result, error) {
	before := m.machine.State().Descriptor
	accepted, res, err := m.machine.ApplyMembership(position, change)
	if accepted {
		m.reportEvents(shardevent.OfVoters(&before, &m.machine.State().Descriptor)...)
		m.beginDescriptorChange()
	}
	return accepted, res, err
}

// EndApply stages the replicated state.
func (m stateMachine) EndApply(b *storage.Batch, position raftgroup.Position) {
	m.recordChanges()
	m.recordCounts()
	if err := m.machine.EndApply(b, position); err != nil {
		panic(fmt.Sprintf("shard %d, replica %d: %v", m.shardID, m.replicaID, err))
	}
	m.stageMaintenance()
	m.resultBytes, m.batch = 0, nil
}

// recordChanges passes what the replica has written to its feed.
func (m stateMachine) recordChanges() {
	x := m.source.Load()
	if x == nil || m.batch == nil {
		return
	}
	m.batch.VersionsSince(m.batchStart, func(key []byte, rev shard.Revision, h storage.VersionHeader, value []byte) {
		if h.Changes() && rev > x.barriers.floor {
			x.events = append(x.events, h.Event(key, rev, value))
		}
	})
}

// Published shows the state of the committed batch to other steps.
func (m stateMachine) Published() {
	m.machine.Published()
	m.tracker.Published()
	threshold := shard.Revision(m.gcThreshold.Load())
	m.publish()
	if checks := m.machine.TakeChecks(); len(checks) > 0 {
		m.tracker.ChecksApplied(checks)
	}
	if m.descriptorChanging {
		m.descriptorChanging = false
		m.mergePublished()
		m.childrenCreated()
		m.counts.Narrow(m.machine.State().Descriptor.Span.End)
		m.publishDescriptor()
		m.followQuarantine()
		m.endWrite()
		m.mergeMayNeedLeader()
	}
	if m.machine.State().GCThreshold > threshold {
		m.tracker.ThresholdRose(threshold)
	}
	m.indexIfLarge()
	m.updateFeed()
	m.store.sweeper.request(m.Replica)
}

// InstallBegin is called before the installation of a snapshot changes any data.
func (m stateMachine) InstallBegin() {
	m.seq.beginWrite()
	m.notifyWatches()
	m.counts.Close()
	if x := m.source.Load(); x != nil {
		x.end(shard.ErrUnavailable) // a snapshot brings versions without events
	}
}

// InstallEnd takes over the state of the installed snapshot. The state is nil if the installation
// was abandoned.
func (m stateMachine) InstallEnd(state *storage.ReplicaState) {
	defer m.indexIfLarge()
	if state == nil {
		m.endWrite()
		return
	}
	old, _ := m.State()
	m.tracker.Inherit(state.Bytes - min(state.Bytes, old.Bytes))
	m.machine.Reset(state)
	m.publish()
	m.tracker.SnapshotInstalled()
	if !state.IsInitial() { // the child of a split has its parent's data
		m.tracker.DataReplaced(state.Descriptor.Span)
	}
	m.publishDescriptor()
	m.store.releaseChildSpan(m.shardID)
	m.endWrite()
}

// LeaderChanged records the group's leadership and refuses the writes that wait for a
// revision in a term that is over. Writes that have a revision fail when they are proposed.
func (m stateMachine) LeaderChanged(l raftgroup.Leadership) {
	l = m.barLeader(l)
	gained := l.Leading && !m.leadership.Load().Leading
	newTerm := l.Leading && m.leadership.Load().Term != l.Term
	if gained || newTerm {
		m.noteTakeOver()
	}
	m.leadership.Store(&l)
	m.allocator.leaderChanged(&l)
	m.blocked.leaderChanged(&l)
	m.updateFeed()
	m.indexIfLarge()
	m.counts.Complete()
	if gained || newTerm {
		m.resolver.statePublished(&storage.ReplicaState{}, m.machine.State())
		m.store.sweeper.request(m.Replica)
	}
	m.mergeMayNeedLeader()
	if l.Node != 0 && (l.Leading || l.Leader != m.replicaID) {
		m.store.cfg.LeaderChanged(m.shardID, l)
	}
	if d := m.descriptor.Load(); d != nil && (gained || newTerm) {
		m.store.cfg.DescriptorChanged(*d, true, l.Term)
	}
	if m.barred.Load() {
		m.store.cfg.Quarantine.Notify(m.descriptor.Load().Span) // so that it hands over
	}
}

// Stopped ends the replica. The write of the seqlock that it begins never ends, because the
// replica's data may be removed from now on.
func (m stateMachine) Stopped(err error) {
	if err != nil && !errors.Is(err, raftgroup.ErrRemoved) {
		m.store.cfg.Logger.Warn("replica stopped", "shard", uint64(m.shardID), "replica", uint64(m.replicaID), "error", err)
	}
	m.seq.beginWrite()
	m.recent.Clear() // the group may have rolled back an entry
	m.counts.Release()
	l := *m.leadership.Load()
	l.Leading = false
	if l.Leader == m.replicaID {
		l.Leader, l.Node = 0, 0
	}
	m.leadership.Store(&l)
	m.allocator.leaderChanged(&l)
	m.blocked.leaderChanged(&l)
	m.updateFeed()
	for _, rd := range m.seq.stop() {
		rd.fail(shard.ErrUnavailable)
	}
	m.notifyWatches()
}

// Removed takes the replica out of the store once its data is gone. Its span is free from
// now on.
func (m stateMachine) Removed() {
	m.store.replicas.remove(m.Replica)
	m.store.releaseChildSpan(m.shardID)
}

// publish copies the machine's state to where other steps read it.
func (r *Replica) publish() {
	s := r.machine.State()
	r.publishedMu.Lock()
	before := r.published
	r.published = *s
	r.initialized = true
	r.publishedMu.Unlock()
	r.publishParts(s.Parts)
	r.resolver.statePublished(&before, s)
	r.restoring.Store(s.Restoring())
	r.roleMode.Store(uint32(s.Role.Mode))
	if s.Role.Mode.Replays() {
		r.store.cfg.MayBeStandby.Store(true)
	}
	r.gcThreshold.Store(uint64(s.GCThreshold))
	r.lastRevision.Store(uint64(s.LastRevision))
	r.store.learnRevision(s.LastRevision)
	if s.LastRevision > shard.InitialRevision && !r.store.written.Load() {
		r.store.written.Store(true)
	}
	r.applied.Store(s.Applied)
	r.store.closed.Published(&r.closed)
	r.notifyWatches()
}

// publishDescriptor is called during a write of the seqlock.
func (r *Replica) publishDescriptor() {
	d, l := r.machine.State().Descriptor, r.leadership.Load()
	if l.Leading {
		r.noteTakeOver() // of the right neighbour's keys, if this is a merge
	}
	r.descriptor.Store(&d)
	r.store.replicas.stale.Store(true)
	r.store.cfg.DescriptorChanged(d, l.Leading, l.Term)
}

// endWrite ends a write of the seqlock and queues the reads that have waited for it.
func (r *Replica) endWrite() { r.store.reads.addAll(r.seq.endWrite()) }
