package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// countingClient is a RevisionClient for one node.
type countingClient struct {
	mu   sync.Mutex
	last shard.Revision
}

func (c *countingClient) Allocate(n int, done func(shard.Revision, error)) {
	c.mu.Lock()
	first := c.last + 1
	c.last += shard.Revision(n)
	c.mu.Unlock()
	done(first, nil)
}

func (c *countingClient) Newest(done func(shard.Revision, error)) { done(c.NewestKnown(), nil) }

func (c *countingClient) Confirm(done func(error)) { done(nil) }

func (c *countingClient) Arrive(shard.Voucher) rollcall.Arrival { return rollcall.Arrival{Call: 1} }

func (c *countingClient) AllocateArrived(n int, _ shard.Revision, _ rollcall.Arrival,
	done func(shard.Revision, error)) {
	c.Allocate(n, done)
}

func (c *countingClient) NewestKnown() shard.Revision {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last
}

func (c *countingClient) Compact(r shard.Revision, done func(shard.Revision, error)) { done(r, nil) }

func (c *countingClient) IsAllocated(r shard.Revision, done func(bool, error)) {
	done(r <= c.NewestKnown(), nil)
}

// noTransport is a raftgroup.Transport without other nodes.
type noTransport struct{}

func (noTransport) Send(shard.NodeID, int, func([]byte) []byte) bool       { return false }
func (noTransport) SendUrgent(shard.NodeID, int, func([]byte) []byte) bool { return false }
func (noTransport) SendSnapshot(_ shard.NodeID, _ func() (raftgroup.OutgoingSnapshot, error), done func(error)) {
	done(errors.New("there is no other node"))
}

// node is one node with real groups, over a disk in memory.
type node struct {
	t      testing.TB
	fs     vfs.FS
	env    *prod.Env
	engine *storage.Engine
	host   *raftgroup.Host
	store  *Store
	leads  chan shard.ID // gets a shard when this node begins to lead it

	retention time.Duration
	workers   int
	revisions countingClient // outlives a restart
}

const shards = 4

func bounds(i int) shard.Span {
	return shard.Span{Start: []byte{shard.UserKeyspace, byte('a' + i)}, End: []byte{shard.UserKeyspace, byte('a' + i + 1)}}
}

// hostConfig connects a host to its store as a node does.
func hostConfig(s *Store, transport raftgroup.Transport, nodes ...shard.NodeID) raftgroup.Config {
	return raftgroup.Standalone(raftgroup.Config{
		Node: s.cfg.Node, Incarnation: 1, Env: s.cfg.Env, Engine: s.cfg.Engine, Transport: transport,
		NewMachine: s.NewMachine, ReserveSpan: s.ReserveSpan, Pinned: s.Pinned, Covers: s.Covers,
		Spares: s.Disks().Spares, Withholds: s.cfg.Quarantine.Holds, Quarantine: s.cfg.Quarantine,
		RequestsSeen: s.RequestsSeen, NewestRevision: s.NewestRevision, RoundTrip: s.cfg.RoundTrip,
		Nodes: func() []shard.NodeID { return nodes },
		ShardBytes: func(id shard.ID) int64 {
			r, ok := s.Replica(id)
			if !ok {
				return 0
			}
			_, bytes := r.Estimate()
			return int64(bytes)
		},
	})
}

func (n *node) start() {
	n.env = prod.New()
	n.leads = make(chan shard.ID, 1000)
	var err error
	n.engine, err = storage.Open(storage.Config{Dir: "store", FS: n.fs, Env: n.env, MemoryBytes: 64 << 20,
		InitialVersion: clusterversion.Newest, Logger: slog.New(slog.DiscardHandler),
		Fatal: func(err error) { panic(err) }})
	if err != nil {
		n.t.Fatal(err)
	}
	records, err := n.engine.Replicas()
	if err != nil {
		n.t.Fatal(err)
	}
	if len(records) == 0 {
		b := n.engine.NewBatch()
		for i := range shards {
			b.PutInitialReplica(1, &storage.ReplicaState{Applied: 10, AppliedTerm: 1, Descriptor: shard.Descriptor{
				ID: shard.ID(i + 2), Span: bounds(i), Epoch: shard.Epoch{Version: 1, ConfVersion: 1},
				Replicas: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}}, NextReplica: 2}})
		}
		if err := n.engine.Commit(b); err != nil {
			n.t.Fatal(err)
		}
	}
	cfg := nodeConfig(n.env, n.engine, &n.revisions, n.env.NewPool("reads", 128))
	cfg.Leases, cfg.Retention, cfg.GCRate = everyLeaseAlive{}, n.retention, 1<<30
	cfg.DescriptorChanged = func(d shard.Descriptor, leading bool, _ uint64) {
		if leading {
			n.leads <- d.ID
		}
	}
	n.store = NewStore(cfg)
	host := hostConfig(n.store, noTransport{}, 1)
	host.Workers = n.workers
	n.host, err = raftgroup.NewHost(host)
	if err != nil {
		n.t.Fatal(err)
	}
	if err := n.host.Load(); err != nil {
		n.t.Fatal(err)
	}
	for led := map[shard.ID]bool{}; len(led) < shards; {
		select {
		case id := <-n.leads:
			led[id] = true
		case <-time.After(time.Minute):
			n.t.Fatalf("only %v are led", led)
		}
	}
}

func (n *node) stop() {
	n.store.Close() // closes the views of digests
	n.host.Close()
	n.env.Close()
	if err := n.engine.Close(); err != nil {
		n.t.Fatal(err)
	}
}

// call executes a command on the i-th shard, and waits for the reply.
func (n *node) call(i int, c shard.Command) shard.Response {
	done := make(chan *answer, 1)
	n.store.Execute(shard.Request{ID: 1, Target: n.target(i), Command: shard.AppendCommand(nil, &c)}, func(p shard.Response) {
		a := new(answer)
		a.take(p)
		done <- a
	})
	return (<-done).Response
}

func (n *node) target(i int) shard.Target {
	r, ok := n.store.Replica(shard.ID(i + 2))
	if !ok {
		n.t.Errorf("shard %d is not here", i+2)
		return shard.Target{}
	}
	return shard.Target{Shard: r.shardID, EpochVersion: 1, Replica: 1, Term: r.Leadership().Term}
}

// Over real groups and a real engine, callers read what was acknowledged, before and after a
// restart, while the membership changes.
func TestOverRealGroups(t *testing.T) {
	n := &node{t: t, fs: vfs.NewMem()}
	n.start()
	const callers, each = 16, 40
	key := func(caller, k int) string {
		return fmt.Sprintf("\x02%c caller %d key %d", 'a'+caller%shards, caller, k%10)
	}
	var wg sync.WaitGroup
	for caller := range callers {
		wg.Go(func() {
			last := shard.Revision(0)
			for k := range each {
				i := caller % shards
				p := n.call(i, put(key(caller, k), fmt.Sprint("value ", k)))
				if p.Err != nil || p.Result.Revision <= last {
					t.Errorf("put: %+v after revision %d", p, last)
					return
				}
				last = p.Result.Revision
				if p := n.call(i, get(key(caller, k))); p.Err != nil || string(p.Result.Value) != fmt.Sprint("value ", k) || p.Result.Revision != last {
					t.Errorf("get: %+v, put at %d", p, last)
					return
				}
				if caller == 0 && k == each/2 {
					r, _ := n.store.Replica(2)
					s, _ := r.State()
					changed := make(chan error, 1)
					r.ChangeMembership(shard.MembershipChange{Shard: 2, Epoch: s.Descriptor.Epoch,
						Changes: []shard.Change{{Kind: shard.AddLearner, Replica: 2, Node: 2}}}, func(err error) { changed <- err })
					if err := <-changed; err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
	wg.Wait()
	n.stop()

	n.start()
	for i := range shards {
		span := bounds(i)
		p := n.call(i, shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End})
		if p.Err != nil || len(p.Result.Rows) != callers/shards*10 {
			t.Errorf("shard %d: %d rows, %v", i+2, len(p.Result.Rows), p.Err)
		}
		if p := n.call(i, put(key(i, 0), "after")); p.Err != nil || p.Result.Revision <= callers*each {
			t.Errorf("%+v", p)
		}
	}
	r, _ := n.store.Replica(2)
	if s, ok := r.State(); !ok || len(s.Descriptor.Replicas) != 2 || s.Descriptor.Epoch.ConfVersion != 2 {
		t.Errorf("%+v", s)
	}

	// Requests that wait when the host closes get one reply.
	var sent, answered atomic.Int64
	for range 200 {
		for i := range shards {
			for _, c := range []shard.Command{put(key(i, 0), "last"), get(key(i, 0))} {
				sent.Add(1)
				n.store.Execute(shard.Request{Target: n.target(i), Command: shard.AppendCommand(nil, &c)}, func(shard.Response) { answered.Add(1) })
			}
		}
	}
	n.host.Close()
	// Reads that were confirmed before are still being served, and the keys of writes are still being read.
	for s := n.store.Stats(); s.Reads+s.Writes > 0; s = n.store.Stats() {
		again := make(chan struct{})
		n.store.cfg.DiskPool.Submit(func() { close(again) })
		<-again
	}
	if sent.Load() != answered.Load() {
		t.Errorf("%d requests, %d answers", sent.Load(), answered.Load())
	}
	if s := n.store.Stats(); s.Reads != 0 || s.Writes != 0 || s.WriteBytes != 0 {
		t.Errorf("outstanding: %+v", s)
	}
	n.store.Close() // closes the views that background work keeps between its steps
	n.env.Close()
	if err := n.engine.Close(); err != nil {
		t.Fatal(err)
	}
}

// Over real groups and a real engine, versions are removed while their keys are written and read.
func TestGCOverRealGroups(t *testing.T) {
	n := &node{t: t, fs: vfs.NewMem(), retention: time.Hour}
	n.start()
	defer n.stop()
	const each, keys = 150, 10
	key := func(i, k int) string { return fmt.Sprintf("\x02%c key %d", 'a'+i, k%keys) }
	advance := func(round int) { // the GC threshold to what is written
		n.store.SetRetention(time.Duration(round % 2))
		looked := make(chan struct{})
		n.store.timerQueue.Submit(func() { close(looked) })
		<-looked
	}
	var left atomic.Int64
	left.Store(shards)
	var wg sync.WaitGroup
	for i := range shards {
		wg.Go(func() {
			defer left.Add(-1)
			for k := range each {
				value := fmt.Sprint("value ", k)
				p := n.call(i, put(key(i, k), value))
				got := n.call(i, get(key(i, k)))
				page := n.call(i, shard.Command{Kind: shard.KindScan, Start: bounds(i).Start, End: bounds(i).End})
				if p.Err != nil || string(got.Result.Value) != value || page.Err != nil ||
					len(page.Result.Rows) != min(k+1, keys) {
					t.Errorf("%+v, %+v, %d rows, %v", p, got, len(page.Result.Rows), page.Err)
					return
				}
				// A page may name a later revision of another shard, up to which this one is closed.
				row, at := page.Result.Rows[k%keys].Revision, page.Result.Revision
				if row != p.Result.Revision || at < row || at > n.revisions.NewestKnown() {
					t.Errorf("put at %d, and the page at %d has it at %d", p.Result.Revision, at, row)
					return
				}
			}
		})
	}
	round := 0
	for ; left.Load() > 0; round++ {
		advance(round)
	}
	wg.Wait()
	if t.Failed() {
		return
	}
	// Garbage that is little compared with what stays is left.
	for ; n.store.Stats().VersionsCollected < shards*(each-2*keys); round++ {
		advance(round)
	}
	for i := range shards {
		x, err := n.store.InspectKey([]byte(key(i, 0)))
		if err != nil || len(x.Versions) > keys || x.GCThreshold > x.LastRevision {
			t.Errorf("%+v, %v", x, err)
		}
	}
}
