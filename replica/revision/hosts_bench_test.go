package revision

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/raftgroup/transport/transporttest"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/replica/replicatest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// metaNode is one node whose host drives a voter of the meta shard, and nothing else.
type metaNode struct {
	id     shard.NodeID
	env    *prod.Env
	engine *storage.Engine
	store  *replica.Store
	host   *raftgroup.Host
	oracle *Oracle
	client *Client
}

// SendDatagram implements DatagramSender. The host is made after the client.
func (n *metaNode) SendDatagram(target shard.NodeID, datagram []byte) bool {
	return n.host.SendDatagram(target, datagram)
}

// unreachable is a KV that fails every command, and counts them: the requests that were
// not answered by datagram.
type unreachable struct{ commands atomic.Int64 }

func (k *unreachable) Do(_ shard.Command, _ time.Duration, done func(shard.Result, error)) func() {
	k.commands.Add(1)
	done(shard.Result{}, shard.ErrUnavailable)
	return func() {}
}

// peering makes the transports of the nodes, and connects them.
type peering interface {
	join(n *metaNode) interface {
		raftgroup.Transport
		Start(raftgroup.Receiver)
	}
	close()
}

const metaNodes = 3

// startMeta starts three nodes with real hosts and stores, on disks in memory: what
// is allocated touches a disk once in some million revisions.
func startMeta(b *testing.B, peers peering, kv *unreachable) []*metaNode {
	d := shard.Descriptor{ID: shard.MetaID, Span: shard.SystemSpan(), Epoch: shard.Epoch{Version: 1, ConfVersion: 1}, NextReplica: metaNodes + 1}
	for id := shard.NodeID(1); id <= metaNodes; id++ {
		d.Replicas = append(d.Replicas, shard.Replica{ID: shard.ReplicaID(id), Node: id, Role: shard.Voter})
	}
	var nodes []*metaNode
	for id := shard.NodeID(1); id <= metaNodes; id++ {
		n := &metaNode{id: id, env: prod.New()}
		var err error
		if n.engine, err = storage.Open(storage.Config{Dir: "store", FS: vfs.NewMem(), Env: n.env, MemoryBytes: 64 << 20, Logger: slog.New(slog.DiscardHandler)}); err != nil {
			b.Fatal(err)
		}
		batch := n.engine.NewBatch()
		batch.PutUnversioned(RecordKey(), InitialRecord().Encode())
		batch.PutInitialReplica(shard.ReplicaID(id), &storage.ReplicaState{Applied: 10, AppliedTerm: 1, Descriptor: d})
		if err := n.engine.Commit(batch); err != nil {
			b.Fatal(err)
		}
		n.oracle = NewOracle(OracleConfig{Meta: func() (Meta, bool) { return MetaIn(n.store) }, Now: n.env.Now,
			RoleChanges: new(atomic.Uint64)})
		n.client = NewClient(ClientConfig{Env: n.env, Queue: n.env.NewQueue("revisions"), KV: kv, Oracle: n.oracle, Datagrams: n,
			MetaLeader: func() shard.NodeID { return 0 }, RoundTrip: new(retry.RoundTrip),
			RollCalls: func() *rollcall.Caller { return n.host.RollCalls() }})
		cfg := replicatest.Config(n.env, n.engine, n.env.NewPool("reads", 2))
		cfg.Node, cfg.Revisions, cfg.Oracle = id, n.client, n.oracle
		n.store = replica.NewStore(cfg)
		to := peers.join(n)
		if n.host, err = raftgroup.NewHost(raftgroup.Standalone(raftgroup.Config{
			Node: id, Incarnation: 1, Env: n.env, Engine: n.engine, Transport: to,
			NewMachine: n.store.NewMachine, ReserveSpan: n.store.ReserveSpan, OnDatagram: n.client.ReceiveDatagram,
			Nodes: func() []shard.NodeID { return []shard.NodeID{1, 2, 3} }})); err != nil {
			b.Fatal(err)
		}
		if err := n.host.Load(); err != nil {
			b.Fatal(err)
		}
		to.Start(n.host)
		nodes = append(nodes, n)
	}
	b.Cleanup(func() {
		peers.close()
		for _, n := range nodes {
			n.store.Close()
			n.host.Close()
		}
		for _, n := range nodes {
			n.env.Close()
			if err := n.engine.Close(); err != nil {
				b.Error(err)
			}
		}
	})
	return nodes
}

// inMemory connects nodes within the process.
type inMemory struct {
	env *prod.Env
	net *transporttest.Network
	all []*transporttest.Memory
}

func newInMemory() *inMemory {
	e := prod.New()
	return &inMemory{env: e, net: transporttest.NewNetwork(e, transporttest.NetworkConfig{})}
}

func (m *inMemory) join(n *metaNode) interface {
	raftgroup.Transport
	Start(raftgroup.Receiver)
} {
	t, err := m.net.Join(n.id, 1)
	if err != nil {
		panic(err)
	}
	m.all = append(m.all, t)
	return t
}

func (m *inMemory) close() {
	for _, t := range m.all {
		t.Close()
	}
	m.env.Close()
}

// overTCP connects nodes by the loopback interface.
type overTCP struct {
	mu        sync.Mutex
	book      map[shard.NodeID]string
	all       []*transport.TCP
	listeners []net.Listener
	serving   sync.WaitGroup
}

func (g *overTCP) address(n shard.NodeID) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.book[n]
}

func (g *overTCP) join(n *metaNode) interface {
	raftgroup.Transport
	Start(raftgroup.Receiver)
} {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	g.mu.Lock()
	g.book[n.id] = l.Addr().String()
	g.mu.Unlock()
	cfg := transport.InsecureConfig(shard.ClusterID{1}, n.id, 1, n.engine.Gate())
	cfg.Address, cfg.Addresses, cfg.BackoffMin = l.Addr().String(), g.address, time.Millisecond
	t, err := transport.NewTCP(cfg)
	if err != nil {
		panic(err)
	}
	g.all, g.listeners = append(g.all, t), append(g.listeners, l)
	g.serving.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			t.ServeConn(conn)
		}
	})
	return t
}

func (g *overTCP) close() {
	for i := range g.all {
		g.all[i].Close()
		_ = g.listeners[i].Close()
	}
	g.serving.Wait()
}

// allocate retries until the node's client has allocated count revisions.
func (n *metaNode) allocate(b *testing.B, count int) {
	for end := time.Now().Add(time.Minute); ; {
		answered := make(chan error, 1)
		n.client.Allocate(count, func(_ shard.Revision, err error) { answered <- err })
		err := <-answered
		if err == nil {
			return
		}
		if time.Now().After(end) {
			b.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// followers returns the nodes that do not lead the meta shard, after each has allocated.
func followers(b *testing.B, nodes []*metaNode) (others []*metaNode) {
	for end := time.Now().Add(time.Minute); len(others) != metaNodes-1; {
		if time.Now().After(end) {
			b.Fatal("no leader is known to all")
		}
		others = nil
		for _, n := range nodes {
			if meta, ok := MetaIn(n.store); ok && !meta.Leadership().Leading && meta.Leadership().Node != 0 {
				others = append(others, n)
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	for _, n := range others {
		n.allocate(b, 1)
	}
	// Without its lease the leader would confirm each round by heartbeats.
	hasLease := func(n *metaNode) bool {
		r, _ := n.store.Replica(shard.MetaID)
		return r.Group().Status().Lease
	}
	for end := time.Now().Add(time.Minute); !slices.ContainsFunc(nodes, hasLease); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			b.Fatal("the leader has no lease")
		}
	}
	return others
}

// BenchmarkAllocationsBetweenHosts measures how fast one leader of the meta shard allocates
// to the two other nodes. Each has a number of writers that always wait for a revision.
// Requests and answers are datagrams among the messages of real hosts. An operation is one
// request for all writers of a node.
func BenchmarkAllocationsBetweenHosts(b *testing.B) {
	for _, network := range []struct {
		name  string
		peers func() peering
	}{
		{"memory", func() peering { return newInMemory() }},
		{"tcp", func() peering { return &overTCP{book: map[shard.NodeID]string{}} }},
	} {
		for _, writers := range []int{1, 16, 256, 4096} {
			b.Run(fmt.Sprintf("%s/writers=%d", network.name, writers), func(b *testing.B) {
				kv := new(unreachable)
				others := followers(b, startMeta(b, network.peers(), kv))
				kv.commands.Store(0)
				var requests, revisions uint64
				for _, n := range others {
					d, r := n.client.Allocations()
					requests, revisions = requests-d, revisions-r
				}
				var left, running atomic.Int64
				var failed atomic.Pointer[error]
				left.Store(int64(b.N))
				running.Store(int64(len(others)))
				over := make(chan struct{})
				b.ResetTimer()
				cpu := cputest.Used()
				for _, n := range others {
					waiting, round := 0, func() {}
					last := shard.Revision(0)
					done := func(first shard.Revision, err error) {
						if err == nil && first <= last {
							err = fmt.Errorf("revision %d after %d", first, last)
							failed.CompareAndSwap(nil, &err)
						}
						last = max(last, first) // 0: the request failed, and its writers ask again
						if waiting--; waiting == 0 {
							round()
						}
					}
					round = func() {
						if left.Add(-1) < 0 || failed.Load() != nil {
							if running.Add(-1) == 0 {
								close(over)
							}
							return
						}
						waiting = writers
						for range writers {
							n.client.Allocate(1, done)
						}
					}
					n.client.cfg.Queue.Submit(round)
				}
				<-over
				b.StopTimer()
				b.ReportMetric(float64((cputest.Used()-cpu).Microseconds())/float64(b.N), "cpu-µs/request")
				if err := failed.Load(); err != nil {
					b.Fatal(*err)
				}
				for _, n := range others {
					d, r := n.client.Allocations()
					requests, revisions = requests+d, revisions+r
				}
				if lost := kv.commands.Load(); lost > 0 {
					b.ReportMetric(float64(lost), "lost-requests")
				}
				b.ReportMetric(float64(revisions)/b.Elapsed().Seconds(), "revisions/s")
				b.ReportMetric(float64(revisions)/float64(max(requests, 1)), "revisions/request")
			})
		}
	}
}
