package sim

import (
	"errors"
	"fmt"
	"hash/fnv"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/planted"
)

// observedMachine is the state machine of one replica, watched by a checker.
type observedMachine struct {
	raftgroup.Machine
	checker *Checker
	host    *Node
	engine  *storage.Engine
	node    string
	id      shard.NodeID
	shard   shard.ID
	replica shard.ReplicaID

	applied      raftgroup.Position // by the last EndApply or install
	lastRevision shard.Revision
	gcThreshold  shard.Revision
	current      raftgroup.Position      // entry that is being applied
	currentOps   int                     // operations of that entry so far
	children     []*storage.ReplicaState // created by splits that are not published yet
	absorbed     []shard.ID              // by commits that are not published yet
	term         uint64                  // of the last known leader
}

func (m *observedMachine) event(format string, args ...any) {
	m.checker.trace.Event(m.checker.loop.Now(), m.node, "shard %d replica %d "+format, append([]any{m.shard, m.replica}, args...)...)
}

// checkEntry compares an operation with what other replicas applied at its position.
func (m *observedMachine) checkEntry(position raftgroup.Position, op []byte) {
	if position.Index <= m.applied.Index || position.Index < m.current.Index {
		m.checker.Fail("%s shard %d applies index %d after %d", m.node, m.shard, position.Index, max(m.applied.Index, m.current.Index))
	}
	if position != m.current {
		m.finishEntry()
		m.current, m.currentOps = position, 0
	}
	h := fnv.New64a()
	h.Write(op)
	sum := h.Sum64()
	e := m.checker.logEntry(m, position)
	switch {
	case m.currentOps < len(e.ops) && e.ops[m.currentOps] != sum:
		m.checker.Fail("shard %d forks at index %d: operation %d differs between %s and %s", m.shard, position.Index, m.currentOps, e.by, m.node)
	case m.currentOps == len(e.ops) && e.full:
		m.checker.Fail("shard %d forks at index %d: %s applied %d operations, %s more", m.shard, position.Index, e.by, len(e.ops), m.node)
	case m.currentOps == len(e.ops):
		e.ops = append(e.ops, sum)
	}
	m.currentOps++
}

// finishEntry compares the number of operations in the entry that has ended.
func (m *observedMachine) finishEntry() {
	if m.current.Index == 0 {
		return
	}
	e := m.checker.logEntry(m, m.current)
	e.full = true
	if len(e.ops) != m.currentOps {
		m.checker.Fail("shard %d forks at index %d: %s applied %d operations, %s %d", m.shard, m.current.Index, e.by, len(e.ops), m.node, m.currentOps)
	}
}

func (m *observedMachine) Apply(b *storage.Batch, position raftgroup.Position, op []byte) (raftgroup.Result, error) {
	m.checkEntry(position, op)
	m.checker.checkOperationVersion(m.host, m.shard, op)
	before := *m.Machine.Descriptor()
	res, err := m.Machine.Apply(b, position, m.withPlantedBug(op))
	if err != nil {
		m.checker.Fail("%s shard %d stops at index %d: %v", m.node, m.shard, position.Index, err)
		m.current, m.currentOps = raftgroup.Position{}, 0 // no part of the entry counts as applied
		return res, err
	}
	var h machine.Header
	var c shard.Command
	if machine.DecodeOperation(op, &h, &c) != nil {
		return res, nil
	}
	m.checkMerge(position, &c, &before, &res)
	m.checker.checkOperation(m, position, &h, &c, &res)
	m.checkSplit(position, &h, &c, &before, &res)
	if res.Err == nil {
		for _, applied := range m.checker.onApply {
			applied(m.host, m.shard, &c)
		}
	}
	return res, nil
}

func (m *observedMachine) ApplyMembership(b *storage.Batch, position raftgroup.Position, change []byte) (bool, raftgroup.Result, error) {
	first := len(m.checker.logEntry(m, position).ops) == 0 // other replicas may apply it much later
	m.checkEntry(position, change)
	before, epoch, phase := m.Machine.Descriptor().Replicas, m.Machine.Descriptor().Epoch, m.Machine.Descriptor().Merge.Phase
	accepted, res, err := m.Machine.ApplyMembership(b, position, change)
	after := m.Machine.Descriptor()
	m.event("membership at %d accepted=%v: %v", position.Index, accepted, after.Replicas)
	if c, err := shard.DecodeMembershipChange(change); accepted && (err != nil || c.Epoch != epoch) {
		m.checker.Fail("shard %d: at index %d a membership change for epoch %v is applied to epoch %v: %v", m.shard, position.Index, c.Epoch, epoch, err)
	}
	if accepted && (phase == shard.MergeOpen || phase == shard.MergeFrozen) {
		m.checker.Fail("shard %d is %v in a merge, and changes its membership at index %d", m.shard, phase, position.Index)
	}
	if first {
		m.checker.checkNewReplicas(before, after)
	}
	for _, r := range before {
		if _, stays := after.Replica(r.ID); !stays && r.Role != shard.Learner {
			m.checker.Fail("shard %d: replica %d was removed at index %d as %v; a voter is demoted first", m.shard, r.ID, position.Index, r.Role)
		}
	}
	return accepted, res, err
}

func (m *observedMachine) EndApply(b *storage.Batch, position raftgroup.Position) {
	m.finishEntry()
	if position.Index < m.applied.Index || position.Index < m.current.Index {
		m.checker.Fail("%s shard %d: applied index goes from %d back to %d", m.node, m.shard, max(m.applied.Index, m.current.Index), position.Index)
	}
	m.applied, m.current, m.currentOps = position, raftgroup.Position{}, 0
	if planted.On(planted.StateApartFromData) {
		b = m.engine.NewBatch()
		defer m.engine.CommitSync(b, 0, func() {})
	}
	m.Machine.EndApply(b, position)
}

// Published compares the replicated state with that of other replicas at the same index. The
// stored record must agree with what the state machine says.
func (m *observedMachine) Published() {
	m.Machine.Published()
	s, ok, err := m.engine.ReplicaState(m.shard)
	if err != nil || !ok {
		m.checker.Fail("%s shard %d: no state after apply: ok=%v err=%v", m.node, m.shard, ok, err)
		return
	}
	if s.Applied != m.applied.Index || s.AppliedTerm != m.applied.Term {
		m.checker.Fail("%s shard %d: the record says applied %d/%d, the group %v", m.node, m.shard, s.Applied, s.AppliedTerm, m.applied)
	}
	if s.LastRevision < m.lastRevision {
		m.checker.Fail("%s shard %d: last revision goes from %d back to %d", m.node, m.shard, m.lastRevision, s.LastRevision)
	}
	m.lastRevision = s.LastRevision
	m.checkGCThreshold(s.GCThreshold, shard.Revision(s.Role.Floor))
	m.checkRestored(&s)
	m.recordAbsorbed()
	m.checker.recordDescriptor(m.node, &s.Descriptor)
	m.recordChildren()
	m.checker.checkState(m.node, &s, formatState(&s))
	m.checker.trace.Detail(m.checker.loop.Now(), m.node, "shard %d replica %d applied %d/%d revision %d", m.shard, m.replica, s.Applied, s.AppliedTerm, s.LastRevision)
}

// checkGCThreshold checks that the GC threshold never decreases, never exceeds the last
// revision, and stays below the compacted one once it is above the role's floor.
func (m *observedMachine) checkGCThreshold(gcThreshold, floor shard.Revision) {
	if gcThreshold < m.gcThreshold || gcThreshold > m.lastRevision {
		m.checker.Fail("%s shard %d: the GC threshold goes from %d to %d, with last revision %d", m.node, m.shard, m.gcThreshold, gcThreshold, m.lastRevision)
	}
	if compacted := m.checker.compaction.record.Compacted; gcThreshold > floor && gcThreshold >= compacted {
		m.checker.Fail("%s shard %d: the GC threshold %d is not below the compacted revision %d", m.node, m.shard, gcThreshold, compacted)
	}
	m.gcThreshold = gcThreshold
	had := m.checker.highWater[m.shard]
	m.checker.highWater[m.shard] = highWater{max(had.lastRevision, m.lastRevision), max(had.gcThreshold, gcThreshold)}
	m.checker.gcThresholdMax = max(m.checker.gcThresholdMax, gcThreshold)
}

func (m *observedMachine) InstallBegin() {
	m.event("install begins")
	m.checker.installing[shardOnNode{m.node, m.shard}] = true
	m.Machine.InstallBegin()
}

func (m *observedMachine) InstallEnd(s *storage.ReplicaState) {
	m.Machine.InstallEnd(s)
	delete(m.checker.installing, shardOnNode{m.node, m.shard})
	if s == nil {
		m.event("install abandoned")
		return
	}
	if s.Applied < m.applied.Index {
		m.checker.Fail("%s shard %d: a snapshot at %d replaced the state at %d", m.node, m.shard, s.Applied, m.applied.Index)
	}
	m.applied, m.lastRevision = raftgroup.Position{Index: s.Applied, Term: s.AppliedTerm}, s.LastRevision
	m.checkGCThreshold(s.GCThreshold, shard.Revision(s.Role.Floor))
	m.checker.recordDescriptor(m.node, &s.Descriptor)
	m.checker.checkState(m.node, s, formatState(s))
	m.checker.installs++
	m.event("installed %d/%d revision %d", s.Applied, s.AppliedTerm, s.LastRevision)
}

func (m *observedMachine) LeaderChanged(l raftgroup.Leadership) {
	if l.Term < m.term {
		m.checker.Fail("%s shard %d: term goes from %d back to %d", m.node, m.shard, m.term, l.Term)
	}
	m.term = l.Term
	m.checker.checkLeader(m.shard, l)
	m.event("term %d leader %d leading=%v", l.Term, l.Leader, l.Leading)
	m.Machine.LeaderChanged(l)
}

// Removed records a replica that must not act again, unless a crash undoes the removal.
func (m *observedMachine) Removed() {
	m.event("removed")
	m.Machine.Removed()
	m.checker.removed[replicaKey{m.shard, m.replica}] = m.node
	m.checker.removals++
}

func (m *observedMachine) Stopped(err error) {
	m.event("stopped: %v", err)
	if errors.Is(err, raftgroup.ErrRaftPanicked) && m.node != m.checker.corruptNode {
		m.checker.Fail("%s, shard %d: %v", m.node, m.shard, err)
	}
	m.Machine.Stopped(err)
}

func formatState(s *storage.ReplicaState) string {
	return fmt.Sprintf("applied %d/%d revision %d GC threshold %d versions %d bytes %d restore %v descriptor %x",
		s.Applied, s.AppliedTerm, s.LastRevision, s.GCThreshold, s.Versions, s.Bytes, s.Restore, shard.AppendReplicatedDescriptor(nil, &s.Descriptor))
}

// withPlantedBug returns a logged operation as the replica gets it. With planted.ApplyReadsGate it has the node's active
// version in place of its own.
func (m *observedMachine) withPlantedBug(op []byte) []byte {
	var h machine.Header
	var c shard.Command
	if !planted.On(planted.ApplyReadsGate) || machine.DecodeOperation(op, &h, &c) != nil {
		return op
	}
	h.ClusterVersion = m.engine.Gate().State().Active
	return shard.AppendCommand(machine.AppendHeader(nil, h), &c)
}
