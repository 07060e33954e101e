package raftgroup

import (
	"bytes"
	"maps"
	"slices"
	"sync"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// facts are what must survive a crash: what each replica has acknowledged to others, and what is
// committed. A fact is recorded after the disk operation that it rests on. So the facts of a
// moment are all on the disks of that moment. It is safe for concurrent use.
type facts struct {
	mu  sync.Mutex // guards what follows
	now moment
	// dead are the transports of incarnations whose power was cut.
	dead map[*recordingTransport]bool
	// logs are the applied operations, by shard and revision. They only grow. A moment refers to
	// them by the last committed position.
	logs map[shard.ID][]applied
	// splits are the applied splits, by child. They only grow too.
	splits map[shard.ID]splitRecord
	// discarded: the child has removed its replica on a node, and the node knows that before it
	// applies the split.
	discarded map[nodeShard]bool
}

// splitRecord is the split that has created a shard, and the state that the shard starts with.
type splitRecord struct {
	parent shard.ID
	at     Position // in the parent's log
	span   shard.Span
	last   shard.Revision
}

// moment is the facts at one moment.
type moment struct {
	// started: the shard's first replica here is durable.
	started map[replicaKey]bool
	acked   map[replicaKey]acknowledged
	// tombstones are durable, and forbid lower replica IDs.
	tombstones map[nodeShard]shard.ReplicaID
	committed  map[shard.ID]Position
	// splitBy is the parent's replica that has begun to apply the split on a node since the node
	// was started.
	splitBy map[nodeShard]shard.ReplicaID
}

// nodeShard identifies the replica of a shard on a node, whatever its ID.
type nodeShard struct {
	node  shard.NodeID
	shard shard.ID
}

type replicaKey struct {
	node    shard.NodeID
	shard   shard.ID
	replica shard.ReplicaID
}

// acknowledged is what one replica has acknowledged.
type acknowledged struct {
	term    uint64 // the highest one
	voted   uint64 // the last term in which it has voted for another replica
	vote    shard.ReplicaID
	acked   Position // it has the log of this term's leader up to here
	applied uint64   // its state is durable up to here
}

// applied is an operation in the log, and its revision.
type applied struct {
	at         Position
	revision   shard.Revision
	key, value string
}

func newFacts() *facts {
	return &facts{
		dead: map[*recordingTransport]bool{},
		logs: map[shard.ID][]applied{}, splits: map[shard.ID]splitRecord{}, discarded: map[nodeShard]bool{},
		now: moment{started: map[replicaKey]bool{}, acked: map[replicaKey]acknowledged{}, tombstones: map[nodeShard]shard.ReplicaID{},
			committed: map[shard.ID]Position{}, splitBy: map[nodeShard]shard.ReplicaID{}},
	}
}

// at returns a copy of the facts of this moment.
func (f *facts) at() moment {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.now
	m.started, m.acked, m.tombstones, m.committed = maps.Clone(m.started), maps.Clone(m.acked), maps.Clone(m.tombstones), maps.Clone(m.committed)
	m.splitBy = maps.Clone(m.splitBy)
	return m
}

func (f *facts) updateAcked(k replicaKey, change func(*acknowledged)) {
	p := f.now.acked[k]
	change(&p)
	f.now.acked[k] = p
}

// record changes the facts of the current moment.
func (f *facts) record(change func(*moment)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.now)
}

// recordMessage records what a message acknowledges, which must be durable before the message
// leaves. It returns false if the sender has lost its power.
func (f *facts) recordMessage(t *recordingTransport, e *envelope) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dead[t] {
		return false
	}
	m := e.msg
	if !e.isRaft() || m.GetType() != raftpb.MsgAppResp && m.GetType() != raftpb.MsgVoteResp {
		return true
	}
	f.updateAcked(replicaKey{t.n.id, e.shard, e.from}, func(p *acknowledged) {
		p.term = max(p.term, m.GetTerm())
		switch {
		case m.GetReject():
		case m.GetType() == raftpb.MsgVoteResp && m.GetTerm() >= p.voted:
			p.voted, p.vote = m.GetTerm(), e.to
		case m.GetType() == raftpb.MsgAppResp && (m.GetTerm() > p.acked.Term || m.GetTerm() == p.acked.Term && m.GetIndex() > p.acked.Index):
			p.acked = Position{Term: m.GetTerm(), Index: m.GetIndex()}
		}
	})
	return true
}

// recordApply records an operation that a replica is about to apply. So it is committed, and must
// be the same on all replicas.
func (f *facts) recordApply(t testing.TB, id shard.ID, a applied) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if a.at.Index > f.now.committed[id].Index {
		f.now.committed[id] = a.at
	}
	log := f.logs[id]
	at, seen := slices.BinarySearchFunc(log, a, func(x, y applied) int { return int(x.revision) - int(y.revision) })
	switch {
	case !seen && at == len(log):
		f.logs[id] = append(log, a)
	case !seen || log[at] != a:
		t.Errorf("shard %d: %+v is applied where another replica had something else", id, a)
	}
}

// recordSplit records a split that a replica is about to apply. So it is committed, and must be
// the same on all replicas.
func (f *facts) recordSplit(t testing.TB, node shard.NodeID, replica shard.ReplicaID, id shard.ID, p splitRecord) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if p.at.Index > f.now.committed[p.parent].Index {
		f.now.committed[p.parent] = p.at
	}
	was, seen := f.splits[id]
	if seen && (was.parent != p.parent || was.at != p.at || was.last != p.last || !was.span.Equal(p.span)) {
		t.Errorf("shard %d: %+v is applied where another replica had %+v", id, p, was)
	}
	f.splits[id] = p
	f.now.splitBy[nodeShard{node, id}] = replica
}

// origin returns the split that a shard comes from, and whether the shard existed at a moment.
// The zero value is for shards of the test's bootstrap.
func (f *facts) origin(m *moment, id shard.ID) (p splitRecord, there bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p, seen := f.splits[id]
	if seen {
		return p, m.committed[p.parent].Index >= p.at.Index
	}
	for k := range m.started {
		there = there || k.shard == id
	}
	return p, there
}

func (f *facts) isDiscarded(node shard.NodeID, id shard.ID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.discarded[nodeShard{node, id}]
}

// discard records that a node knows of the removal of its replica of a child that a split is
// still to create there.
func (f *facts) discard(node shard.NodeID, id shard.ID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.discarded[nodeShard{node, id}] = true
}

// span returns the span of a shard at an applied index.
func (f *facts) span(id shard.ID, index uint64) shard.Span {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.spanLocked(id, index)
}

func (f *facts) spanLocked(id shard.ID, index uint64) shard.Span {
	span := testSpan(id)
	if p, seen := f.splits[id]; seen {
		span = p.span
	}
	for _, p := range f.splits {
		if p.parent == id && p.at.Index <= index && span.Contains(p.span.Start) {
			span.End = p.span.Start
		}
	}
	return span
}

// content returns what a replica of a shard has at an applied index: the versions of each full
// key, newest first. A child starts with its part of the parent's content.
func (f *facts) content(id shard.ID, index uint64) (content map[string][]applied, last shard.Revision) {
	f.mu.Lock()
	defer f.mu.Unlock()
	span := f.spanLocked(id, index)
	content = f.contentWithSplitsLocked(id, index)
	maps.DeleteFunc(content, func(key string, _ []applied) bool { return !span.Contains([]byte(key)) })
	last = f.splits[id].last
	for _, a := range f.logs[id] {
		if a.at.Index <= index {
			last = a.revision
		}
	}
	return content, last
}

// contentWithSplitsLocked returns the content, with the keys that splits have taken away.
func (f *facts) contentWithSplitsLocked(id shard.ID, index uint64) map[string][]applied {
	ever := map[string][]applied{}
	if p, seen := f.splits[id]; seen {
		ever = f.contentWithSplitsLocked(p.parent, p.at.Index)
		maps.DeleteFunc(ever, func(key string, _ []applied) bool { return !p.span.Contains([]byte(key)) })
	}
	for _, a := range f.logs[id] {
		if a.at.Index <= index {
			key := string(testKey(f.baseLocked(id), a.key))
			ever[key] = slices.Insert(ever[key], 0, a)
		}
	}
	return ever
}

// baseLocked returns the shard of the test's bootstrap that this one is a part of.
func (f *facts) baseLocked(id shard.ID) shard.ID {
	for p, seen := f.splits[id]; seen; p, seen = f.splits[id] {
		id = p.parent
	}
	return id
}

// recordingTransport records what a host sends, on any goroutine, and passes it to the loop.
type recordingTransport struct {
	Transport
	n *testNode
	f *facts
}

func (t *recordingTransport) Send(to shard.NodeID, size int, encode func([]byte) []byte) bool {
	return t.record(encode, func(frame []byte) { t.Transport.Send(to, size, appendTo(frame)) })
}

func (t *recordingTransport) SendUrgent(to shard.NodeID, size int, encode func([]byte) []byte) bool {
	return t.record(encode, func(frame []byte) { t.Transport.SendUrgent(to, size, appendTo(frame)) })
}

// appendTo returns an encoder that appends a message that is encoded already.
func appendTo(frame []byte) func([]byte) []byte {
	return func(b []byte) []byte { return append(b, frame...) }
}

// record records a message, and submits the step that sends it.
func (t *recordingTransport) record(encode func([]byte) []byte, send func(frame []byte)) bool {
	frame := encode(nil)
	e, _, err := nextMessage(frame)
	if err != nil {
		t.n.c.t.Errorf("an own message does not decode: %v", err)
		return false
	}
	if !t.f.recordMessage(t, &e) {
		return false
	}
	t.n.c.env.NewQueue("").Submit(func() {
		t.f.mu.Lock()
		dead := t.f.dead[t]
		t.f.mu.Unlock()
		if !dead {
			send(frame)
		}
	})
	return true
}

// recordingMachine records what a replica applies.
type recordingMachine struct {
	*testMachine
	n *testNode
	f *facts
}

func (m *recordingMachine) Apply(b *storage.Batch, at Position, op []byte) (Result, error) {
	res, err := m.testMachine.Apply(b, at, op)
	if child := res.Child; child != nil && err == nil {
		m.f.recordSplit(m.n.c.t, m.n.id, m.g.Replica(), child.Descriptor.ID, splitRecord{parent: m.g.Shard(), at: at, span: child.Descriptor.Span, last: child.LastRevision})
	}
	if key, value, ok := bytes.Cut(op, []byte("=")); ok && err == nil && res.Err == nil {
		m.f.recordApply(m.n.c.t, m.g.Shard(), applied{at: at, revision: res.Revision, key: string(key), value: string(value)})
	}
	return res, err
}
