package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// direct is a Transport between hosts of one process. It has a queue for each pair of nodes, and
// puts into one frame what is sent while the last frame is delivered.
type direct struct {
	from  shard.NodeID
	hosts *[4]*Host
	out   [4]struct {
		mu    sync.Mutex
		frame []byte
		q     env.Queue
	}
	snapshots env.Queue
}

func newDirect(e *prod.Env, from shard.NodeID, hosts *[4]*Host) *direct {
	d := &direct{from: from, hosts: hosts, snapshots: e.NewPool("", 2)}
	for i := range d.out {
		d.out[i].q = e.NewQueue("")
	}
	return d
}

func (d *direct) Send(to shard.NodeID, _ int, encode func([]byte) []byte) bool {
	o := &d.out[to]
	o.mu.Lock()
	defer o.mu.Unlock()
	first := len(o.frame) == 0
	o.frame = encode(o.frame)
	if first {
		o.q.Submit(func() {
			o.mu.Lock()
			frame := o.frame
			o.frame = nil
			o.mu.Unlock()
			if err := d.hosts[to].Receive(d.from, frame); err != nil {
				panic(err)
			}
		})
	}
	return true
}

func (d *direct) SendUrgent(to shard.NodeID, size int, encode func([]byte) []byte) bool {
	return d.Send(to, size, encode)
}

func (d *direct) SendSnapshot(to shard.NodeID, open func() (OutgoingSnapshot, error), done func(error)) {
	d.snapshots.Submit(func() {
		done(func() error {
			s, err := open()
			if err != nil {
				return err
			}
			defer s.Chunks.Close()
			sink, err := d.hosts[to].ReceiveSnapshot(d.from, s.Header, s.Large)
			if err != nil {
				return err
			}
			for {
				chunk, err := s.Chunks.Next()
				if errors.Is(err, io.EOF) {
					return sink.Finish()
				}
				if err == nil {
					err = sink.Add(chunk)
				}
				if err != nil {
					sink.Abort(err)
					return err
				}
			}
		}())
	})
}

// trio is three hosts on goroutines.
type trio struct {
	env      *prod.Env
	engines  [4]*storage.Engine
	hosts    [4]*Host
	requests atomic.Uint64 // counts the puts, and stands in for the newest revision
	mu       sync.Mutex
	changed  *sync.Cond // signals changes of leadership
	machines map[[2]uint64]*trioMachine
}

// trioMachine is a testMachine that shows other goroutines whether it leads.
type trioMachine struct {
	testMachine
	c       *trio
	leading uint64 // the term in which it leads, or 0; guarded by c.mu
}

func (m *trioMachine) LeaderChanged(l Leadership) {
	m.c.mu.Lock()
	m.leading = 0
	if l.Leading {
		m.leading = l.Term
	}
	m.c.mu.Unlock()
	m.c.changed.Broadcast()
}

func newTrio(t testing.TB, groups int, fs func() vfs.FS, dir string, tick time.Duration, adjust ...func(*Config)) *trio {
	c := &trio{env: prod.New(), machines: map[[2]uint64]*trioMachine{}}
	c.changed = sync.NewCond(&c.mu)
	for n := 1; n <= 3; n++ {
		var err error
		c.engines[n], err = storage.Open(storage.Config{Dir: fmt.Sprintf("%sstore%d", dir, n), FS: fs(), MemoryBytes: 256 << 20, Env: c.env,
			Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { panic(err) }})
		if err != nil {
			t.Fatal(err)
		}
		activateNewest(t, c.engines[n])
		b := c.engines[n].NewBatch()
		for id := shard.ID(1); id <= shard.ID(groups); id++ {
			b.PutInitialReplica(shard.ReplicaID(n), &storage.ReplicaState{Applied: 10, AppliedTerm: 1, Descriptor: shard.Descriptor{
				ID: id, Span: testSpan(id), Epoch: shard.Epoch{Version: 1, ConfVersion: 1}, NextReplica: 4,
				Replicas: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}, {ID: 2, Node: 2, Role: shard.Voter}, {ID: 3, Node: 3, Role: shard.Voter}}}})
		}
		if err := c.engines[n].Commit(b); err != nil {
			t.Fatal(err)
		}
		cfg := Config{Node: shard.NodeID(n), Incarnation: 1, Env: c.env, Engine: c.engines[n],
			Transport: newDirect(c.env, shard.NodeID(n), &c.hosts), Tick: tick,
			Nodes:           func() []shard.NodeID { return []shard.NodeID{1, 2, 3} },
			SupportDuration: 20 * tick, // the ratio of the defaults
			RequestsSeen:    c.requests.Load,
			NewestRevision:  func() shard.Revision { return shard.Revision(c.requests.Load()) },
			NewMachine: func(g *Group, s *storage.ReplicaState) (Machine, error) {
				m := &trioMachine{c: c, testMachine: *newTestMachine(t, c.engines[n], g, s)}
				c.mu.Lock()
				c.machines[[2]uint64{uint64(n), uint64(g.Shard())}] = m
				c.mu.Unlock()
				return m, nil
			}}
		for _, f := range adjust {
			f(&cfg)
		}
		if c.hosts[n], err = NewHost(Standalone(cfg)); err != nil {
			t.Fatal(err)
		}
	}
	for n := 1; n <= 3; n++ {
		if err := c.hosts[n].Load(); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// activateNewest returns when the newest cluster version is active in a store whose environment runs by itself.
func activateNewest(t testing.TB, e *storage.Engine) {
	t.Helper()
	const version = clusterversion.Newest
	active := make(chan struct{})
	if err := errors.Join(e.RaiseMinimum(version), e.RaiseActive(version, func() { close(active) })); err != nil {
		t.Fatal(err)
	}
	<-active
}

func memory() vfs.FS { return vfs.NewMem() }

func (c *trio) close(t testing.TB) {
	for n := 1; n <= 3; n++ {
		c.hosts[n].Close()
	}
	c.env.Close()
	for n := 1; n <= 3; n++ {
		if err := c.engines[n].Close(); err != nil {
			t.Error(err)
		}
	}
}

// leader waits until a replica leads, and returns its group and term.
func (c *trio) leader(id shard.ID) (*Group, uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		for n := uint64(1); n <= 3; n++ {
			if m := c.machines[[2]uint64{n, uint64(id)}]; m.leading != 0 {
				return m.g, m.leading
			}
		}
		c.changed.Wait()
	}
}

// put proposes an operation until it is applied, and returns the number of attempts.
func (c *trio) put(id shard.ID, op string) int {
	c.requests.Add(1)
	for try := 1; ; try++ {
		g, term := c.leader(id)
		done := make(chan error, 1)
		if err := g.Propose(&Proposal{Header: []byte(op), Term: term, Done: func(_ Result, err error) { done <- err }}); err != nil {
			continue
		}
		if <-done == nil {
			return try
		}
	}
}

// The number of goroutines does not depend on the number of groups.
func TestNoGoroutinePerGroup(t *testing.T) {
	cputest.Long(t)
	count := func(groups int) int {
		c := newTrio(t, groups, memory, "", 20*time.Millisecond)
		defer c.close(t)
		for id := shard.ID(1); id <= shard.ID(groups); id += 97 {
			c.put(id, "k=v")
		}
		return runtime.NumGoroutine()
	}
	few, many := count(2), count(2000)
	if many > few+20 {
		t.Errorf("%d goroutines with 2,000 groups per host, %d with 2", many, few)
	}
}

// Many goroutines propose, read and transfer leadership. This test is for the race detector.
func TestConcurrentUse(t *testing.T) { useConcurrently(t) }

func TestConcurrentUseOfCrowdedWorkers(t *testing.T) {
	useConcurrently(t, func(cfg *Config) {
		cfg.CrowdedGroups, cfg.Workers, cfg.journalBytes = -1, 3, 8<<10
	})
}

func useConcurrently(t *testing.T, adjust ...func(*Config)) {
	c := newTrio(t, 4, memory, "", 20*time.Millisecond, adjust...)
	defer c.close(t)
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			id := shard.ID(i%4 + 1)
			for k := range 40 {
				c.put(id, fmt.Sprintf("k%d=%d", i, k))
				g, _ := c.leader(id)
				done := make(chan struct{})
				if err := g.Read(&readRequest{done: func(*testMachine, error) { close(done) }}); err == nil {
					<-done
				}
				if i == 0 && k%10 == 9 {
					moved := make(chan struct{})
					g.TransferLeader(g.Replica()%3+1, func(error) { close(moved) })
					<-moved
				}
				_ = g.Status()
				for n := 1; n <= 3; n++ {
					_ = c.hosts[n].Stats()
				}
			}
		})
	}
	all.Wait()
}

// Readers share roll calls while the revision rises, and while their nodes vouch for each other. This test is for the
// race detector. A new leader has no promises yet, so the test reads until enough calls were made.
func TestConcurrentRollCalls(t *testing.T) {
	const groups, callsMin = 4, 200
	c := newTrio(t, groups, memory, "", 20*time.Millisecond, func(cfg *Config) { cfg.Workers = 3 })
	defer c.close(t)
	calls := func() (n uint64) {
		for _, h := range c.hosts[1:] {
			n += h.RollCalls().Calls()
		}
		return n
	}
	deadline := time.Now().Add(time.Minute)
	var all sync.WaitGroup
	for i := range 2 * groups {
		all.Go(func() {
			id, key := shard.ID(i%groups+1), fmt.Sprint("k", i)
			for k := 0; calls() < callsMin && time.Now().Before(deadline); k++ {
				value := fmt.Sprint(k)
				c.put(id, key+"="+value)
				var need rollcall.Need
				if k%2 == 1 {
					need.Revision = shard.Revision(c.requests.Load())
				}
				g, term := c.leader(id)
				leader := g.host.cfg.Node
				c.hosts[leader%3+1].RollCalls().Vouch(leader)
				read, settled := make(chan struct{}), make(chan struct{})
				g.ConfirmSettled(term, shard.Revision(c.requests.Load()), func(shard.Revision) { close(settled) })
				err := g.Read(&readRequest{need: need, done: func(m *testMachine, err error) {
					if err == nil && m.get(key) != value {
						t.Errorf("%s is %q after the put of %q", key, m.get(key), value)
					}
					close(read)
				}})
				if err == nil {
					<-read
				}
				<-settled
			}
		})
	}
	all.Wait()
	var reads, readIndexes uint64
	for _, h := range c.hosts[1:] {
		reads, readIndexes = reads+h.Stats().Reads, readIndexes+h.Stats().ReadIndexes
	}
	if calls() < callsMin || reads == 0 {
		t.Errorf("%d roll calls and %d ReadIndexes for %d reads", calls(), readIndexes, reads)
	}
}
