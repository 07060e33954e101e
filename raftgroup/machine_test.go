package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// testMachine is a Machine over the real engine. The operation "key=value" writes a version,
// "corrupt" is corruption, "version" changes the epoch, and those that splitOp returns split the
// shard. The machine checks that it is called as Machine promises.
type testMachine struct {
	t          testing.TB
	engine     *storage.Engine
	g          *Group
	state      *storage.ReplicaState
	leadership Leadership
	staged     bool // EndApply was called, and Published was not
	installing bool
	installs   int
	stopped    error
	removed    bool
	applies    int                // applied operations
	corrupt    bool               // this replica takes every operation for corruption
	ended      func(*testMachine) // called by EndApply; may be nil

	dryRun []Position // the entries of the last one that was adopted

	raftMayPanic bool
}

// readRequest is a Read of testMachine.
type readRequest struct {
	need rollcall.Need
	done func(m *testMachine, err error)
}

func (r *readRequest) Need() rollcall.Need { return r.need }

var errCorrupt = errors.New("corrupt operation")

func newTestMachine(t testing.TB, e *storage.Engine, g *Group, state *storage.ReplicaState) *testMachine {
	m := &testMachine{t: t, engine: e, g: g}
	if state != nil {
		s := *state
		m.state = &s
	}
	return m
}

func (m *testMachine) Descriptor() *shard.Descriptor {
	if m.state == nil {
		return nil
	}
	return &m.state.Descriptor
}

func (m *testMachine) Applied() Position {
	if m.state == nil {
		return Position{}
	}
	return Position{Index: m.state.Applied, Term: m.state.AppliedTerm}
}

func (m *testMachine) Apply(b *storage.Batch, at Position, op []byte) (Result, error) {
	if m.staged || m.installing || m.stopped != nil {
		m.t.Errorf("shard %d: Apply at a time when it must not be", m.g.Shard())
	}
	if m.Effort(op) != Quick && !slices.Contains(m.dryRun, at) {
		m.t.Errorf("shard %d: entry %d walks without a dry run", m.g.Shard(), at.Index)
	}
	switch {
	case m.corrupt, string(op) == "corrupt":
		return Result{}, errCorrupt
	case string(op) == "version":
		m.state.Descriptor.Epoch.Version++ // as a split does
		return Result{}, nil
	}
	if bytes.HasPrefix(op, []byte("split ")) {
		return m.split(string(op)), nil
	}
	key, value, ok := bytes.Cut(op, []byte("="))
	if !ok {
		return Result{}, fmt.Errorf("operation %q", op)
	}
	full := testKey(m.base(), string(key))
	if !m.state.Descriptor.Span.Contains(full) {
		return Result{Err: &shard.WrongShardError{Shard: m.g.Shard()}}, nil
	}
	m.applies++
	m.state.LastRevision++
	b.PutVersion(full, m.state.LastRevision, storage.VersionHeader{}, value)
	return Result{Revision: m.state.LastRevision}, nil
}

// splitOp returns the operation that splits the shard with descriptor d at key.
func splitOp(d *shard.Descriptor, key string, right shard.ID) string {
	return fmt.Sprintf("split %s %d %d %d", key, right, d.Epoch.Version, d.Epoch.ConfVersion)
}

func (m *testMachine) split(op string) Result {
	var key string
	s := shard.Split{Shard: m.g.Shard()}
	if _, err := fmt.Sscanf(op, "split %s %d %d %d", &key, &s.Child, &s.Epoch.Version, &s.Epoch.ConfVersion); err != nil {
		m.t.Errorf("%q: %v", op, err)
	}
	s.Key = testKey(m.base(), key)
	left, right, err := s.Apply(&m.state.Descriptor)
	if err != nil {
		return Result{Err: err}
	}
	m.state.Descriptor = left
	return Result{Child: &storage.ReplicaState{LastRevision: m.state.LastRevision, GCThreshold: m.state.GCThreshold, Descriptor: right}}
}

func (m *testMachine) MayWait(op []byte) bool {
	return !bytes.HasPrefix(op, []byte("split ")) && string(op) != "version"
}

func (m *testMachine) Effort(op []byte) Effort {
	switch {
	case bytes.HasPrefix(op, []byte("walk")):
		return Walking
	case bytes.HasPrefix(op, []byte("long")):
		return Long
	}
	return Quick
}

func (m *testMachine) NewDryRun() DryRun { return &testDryRun{m: m, from: m.Applied()} }

// testDryRun notes the entries that it has seen. It ends at the operation "walk=last".
type testDryRun struct {
	m    *testMachine
	from Position
	seen []Position
}

func (d *testDryRun) Apply(_ *storage.Batch, at Position, op []byte) bool {
	d.seen = append(d.seen, at)
	return string(op) != "walk=last"
}

func (d *testDryRun) Close() {}

func (d *testDryRun) Adopt() bool {
	if d.m.Applied() != d.from {
		return false
	}
	d.m.dryRun = d.seen
	return true
}

// base returns the shard of the test's bootstrap that this one is a part of.
func (m *testMachine) base() shard.ID {
	start := m.state.Descriptor.Span.Start
	return shard.ID(start[1])<<16 | shard.ID(start[2])<<8 | shard.ID(start[3])
}

func (m *testMachine) ApplyMembership(_ *storage.Batch, _ Position, change []byte) (bool, Result, error) {
	c, err := shard.DecodeMembershipChange(change)
	if err != nil {
		return false, Result{}, err
	}
	d, err := c.Apply(&m.state.Descriptor)
	if err != nil {
		return false, Result{Err: err}, nil
	}
	m.state.Descriptor = d
	return true, Result{}, nil
}

func (m *testMachine) EndApply(b *storage.Batch, at Position) {
	m.state.Applied, m.state.AppliedTerm = at.Index, at.Term
	b.PutReplicaState(m.g.Shard(), m.state)
	m.staged = true
	if m.ended != nil {
		m.ended(m)
	}
}

func (m *testMachine) Published() {
	if !m.staged {
		m.t.Errorf("shard %d: Published without EndApply", m.g.Shard())
	}
	m.staged = false
	if s, ok, err := m.engine.ReplicaState(m.g.Shard()); err != nil || !ok || s.Applied != m.state.Applied {
		m.t.Errorf("shard %d: published at %d, the engine shows %d (%v, %v)", m.g.Shard(), m.state.Applied, s.Applied, ok, err)
	}
}

func (m *testMachine) InstallBegin() {
	if m.installing || m.staged {
		m.t.Errorf("shard %d: InstallBegin at a time when it must not be", m.g.Shard())
	}
	m.installing = true
}

func (m *testMachine) InstallEnd(state *storage.ReplicaState) {
	if !m.installing {
		m.t.Errorf("shard %d: InstallEnd without InstallBegin", m.g.Shard())
	}
	m.installing = false
	if state != nil {
		s := *state
		m.state = &s
		m.installs++
	}
}

func (m *testMachine) Confirmed(reads []ReadRequest, err error) {
	for _, r := range reads {
		r.(*readRequest).done(m, err)
	}
}

func (m *testMachine) LeaderChanged(l Leadership) {
	if l == m.leadership {
		m.t.Errorf("shard %d: leadership %+v reported twice", m.g.Shard(), l)
	}
	if l.Term < m.leadership.Term {
		m.t.Errorf("shard %d: term %d after %d", m.g.Shard(), l.Term, m.leadership.Term)
	}
	if l.Leading && m.Applied().Term != l.Term {
		m.t.Errorf("shard %d: leading in term %d with an entry of term %d applied", m.g.Shard(), l.Term, m.Applied().Term)
	}
	m.leadership = l
}

func (m *testMachine) Stopped(err error) {
	if m.stopped != nil {
		m.t.Errorf("shard %d: stopped twice", m.g.Shard())
	}
	if errors.Is(err, ErrRaftPanicked) && !m.raftMayPanic {
		m.t.Errorf("shard %d: %v", m.g.Shard(), err)
	}
	m.stopped = err
}

func (m *testMachine) Removed() {
	if m.stopped == nil || m.removed {
		m.t.Errorf("shard %d: removed at a time when it must not be", m.g.Shard())
	}
	m.removed = true
	if _, ok, err := m.engine.ReplicaState(m.g.Shard()); ok || err != nil {
		m.t.Errorf("shard %d: removed, and the engine has a state: %v, %v", m.g.Shard(), ok, err)
	}
}

// get returns the newest value of a key in the engine.
func (m *testMachine) get(key string) string {
	v := m.engine.NewView()
	defer v.Close()
	value, _, _, err := v.Get(testKey(m.base(), key), shard.MaxRevision)
	if err != nil {
		m.t.Errorf("get %s: %v", key, err)
	}
	return string(value)
}

// hash returns a hash of every key's newest version.
func (m *testMachine) hash() uint64 {
	v := m.engine.NewView()
	defer v.Close()
	h := fnv.New64a()
	o := storage.ScanOptions{Span: m.state.Descriptor.Span, At: shard.MaxRevision, RowsMax: 1000, BytesMax: 1 << 20}
	for {
		rows, resume, err := v.Scan(o)
		if err != nil {
			m.t.Fatalf("scan: %v", err)
		}
		for _, r := range rows {
			fmt.Fprintf(h, "%q=%q@%d;", r.Key, r.Value, r.Revision)
		}
		if resume == nil {
			return h.Sum64()
		}
		o.Span.Start = append([]byte(nil), resume...)
	}
}

func testSpan(id shard.ID) shard.Span {
	at := func(i uint64) []byte { return []byte{shard.UserKeyspace, byte(i >> 16), byte(i >> 8), byte(i)} }
	return shard.Span{Start: at(uint64(id)), End: at(uint64(id) + 1)}
}

func testKey(id shard.ID, key string) []byte { return append(testSpan(id).Start, key...) }
