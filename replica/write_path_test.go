package replica

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport/transporttest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// BenchmarkWritePath measures what a log entry costs on its whole way, without clients and the
// network: callers put values of 256 bytes under random keys of 48 shards. Each shard has three
// voters, on three nodes of this process with a store on the real disk each.
func BenchmarkWritePath(b *testing.B) {
	for _, callers := range []int{64, 256} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			p := startWritePath(b, 48)
			p.run(b, callers, 20_000) // the memtables are not empty, and all buffers have their size
			before, cpu := p.totals(), cputest.Used()
			b.ResetTimer()
			p.run(b, callers, b.N)
			b.StopTimer()
			after, cpuAfter := p.totals(), cputest.Used()
			entries := float64(after.entries - before.entries)
			per := func(n, before uint64) float64 { return float64(n-before) / entries }
			b.ReportMetric(float64(cpuAfter-cpu)/float64(time.Microsecond)/entries, "cpu-us/entry")
			b.ReportMetric(per(after.allocations, before.allocations), "allocs/entry")
			b.ReportMetric(per(after.records, before.records), "inserts/entry")
			b.ReportMetric(per(after.walBytes, before.walBytes), "wal-B/entry")
			b.ReportMetric(per(after.walSyncs, before.walSyncs), "fsyncs/entry")
			b.ReportMetric(per(after.turns, before.turns), "turns/entry")
			b.ReportMetric(per(after.rounds, before.rounds), "rounds/entry")
			b.ReportMetric(per(after.messages, before.messages), "msgs/entry")
			b.ReportMetric(float64(b.N)/entries, "ops/entry")
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ops/s")
		})
	}
}

// writePath is three nodes that replicate a number of shards.
type writePath struct {
	shards    int
	env       *prod.Env // of the network
	nodes     [3]*writePathNode
	revisions countingClient

	mu     sync.Mutex // guards what follows
	target map[shard.ID]writeTarget
	led    *sync.Cond
}

type writePathNode struct {
	id        shard.ReplicaID // of its replicas
	env       *prod.Env
	engine    *storage.Engine
	store     *Store
	host      *raftgroup.Host
	transport *transporttest.Memory
}

type writeTarget struct {
	node *writePathNode
	term uint64
}

// writePathSpan returns the span of the i-th shard, whose keys begin with the byte i.
func writePathSpan(i int) shard.Span {
	return shard.Span{Start: []byte{shard.UserKeyspace, byte(i)}, End: []byte{shard.UserKeyspace, byte(i + 1)}}
}

func startWritePath(b *testing.B, shards int) *writePath {
	p := &writePath{shards: shards, env: prod.New(), target: map[shard.ID]writeTarget{}}
	p.led = sync.NewCond(&p.mu)
	network := transporttest.NewNetwork(p.env, transporttest.NetworkConfig{})
	dir := b.TempDir()
	for i := range p.nodes {
		p.nodes[i] = p.startNode(b, network, fmt.Sprintf("%s/%d", dir, i), shard.NodeID(i+1))
	}
	for _, n := range p.nodes {
		n.transport.Start(n.host)
	}
	p.mu.Lock()
	for len(p.target) < shards {
		p.led.Wait()
	}
	p.mu.Unlock()
	b.Cleanup(func() { p.close(b) })
	return p
}

func (p *writePath) startNode(b *testing.B, network *transporttest.Network, dir string, id shard.NodeID) *writePathNode {
	n := &writePathNode{id: shard.ReplicaID(id), env: prod.New()}
	var err error
	if n.engine, err = storage.Open(storage.Config{Dir: dir, InitialVersion: clusterversion.Newest,
		Logger: slog.New(slog.DiscardHandler)}); err != nil {
		b.Fatal(err)
	}
	batch := n.engine.NewBatch()
	for i := range p.shards {
		d := shard.Descriptor{ID: shard.ID(i + 2), Span: writePathSpan(i), Epoch: shard.Epoch{Version: 1, ConfVersion: 1}, NextReplica: 4}
		for r := 1; r <= len(p.nodes); r++ {
			d.Replicas = append(d.Replicas, shard.Replica{ID: shard.ReplicaID(r), Node: shard.NodeID(r), Role: shard.Voter})
		}
		batch.PutInitialReplica(shard.ReplicaID(id), &storage.ReplicaState{Descriptor: d})
	}
	if err := n.engine.Commit(batch); err != nil {
		b.Fatal(err)
	}
	cfg := nodeConfig(n.env, n.engine, &p.revisions, n.env.NewPool("reads", 2))
	cfg.Node = id
	cfg.DescriptorChanged = func(d shard.Descriptor, leading bool, term uint64) { p.leads(n, d.ID, leading, term) }
	n.store = NewStore(cfg)
	if n.transport, err = network.Join(id, 1); err != nil {
		b.Fatal(err)
	}
	if n.host, err = raftgroup.NewHost(hostConfig(n.store, n.transport, 1, 2, 3)); err != nil {
		b.Fatal(err)
	}
	if err := n.host.Load(); err != nil {
		b.Fatal(err)
	}
	return n
}

func (p *writePath) leads(n *writePathNode, id shard.ID, leading bool, term uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if leading && term >= p.target[id].term {
		p.target[id] = writeTarget{n, term}
		p.led.Broadcast()
	}
}

func (p *writePath) close(b *testing.B) {
	for _, n := range p.nodes {
		n.transport.Close()
	}
	for _, n := range p.nodes {
		n.store.Close()
		n.host.Close()
	}
	p.env.Close()
	for _, n := range p.nodes {
		n.env.Close()
		if err := n.engine.Close(); err != nil {
			b.Error(err)
		}
	}
}

// run makes a number of puts from as many callers at once.
func (p *writePath) run(b *testing.B, callers, puts int) {
	var left atomic.Int64
	left.Store(int64(puts))
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			answered := make(chan error, 1)
			value, key, command := make([]byte, 256), []byte(nil), []byte(nil)
			for left.Add(-1) >= 0 {
				i := rand.IntN(p.shards)
				key = fmt.Appendf(append(key[:0], shard.UserKeyspace, byte(i)), "%016x", rand.Uint64())
				command = shard.AppendCommand(command[:0], &shard.Command{Kind: shard.KindPut, Key: key, Value: value, Op: shard.OpID{Session: 1, Sequence: 1}})
				for err := error(shard.ErrUnavailable); err != nil; {
					id := shard.ID(i + 2)
					p.mu.Lock()
					t := p.target[id]
					p.mu.Unlock()
					t.node.store.Execute(shard.Request{Command: command, Target: shard.Target{Shard: id, EpochVersion: 1, Replica: t.node.id, Term: t.term}},
						func(r shard.Response) { answered <- r.Err })
					err = <-answered
				}
			}
		})
	}
	all.Wait()
}

// writePathTotals are sums over all nodes.
type writePathTotals struct {
	entries, rounds, turns, messages uint64
	records, walBytes, walSyncs      uint64
	allocations                      uint64
}

func (p *writePath) totals() (sum writePathTotals) {
	for _, n := range p.nodes {
		h, e := n.host.Stats(), n.engine.Stats()
		sum.entries += h.Entries
		sum.rounds += h.Rounds
		sum.messages += h.Messages
		sum.turns += h.GroupsInRounds
		sum.records += e.Records
		sum.walBytes += e.WALBytes
		sum.walSyncs += e.WALSyncs
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	sum.allocations = m.Mallocs
	return sum
}
