package node

import (
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// movePacer lets the snapshots of moves yield to clients. The sender rests after each chunk, which also spreads the
// receiver's work: its tables, its ingestion and its index of counts.
//
// The rest grows as the node's idle CPU falls, or as its writes take longer than usual. There is none while the cluster
// has few requests. There is none while any shard of the node needs repair, because that may queue behind a move.
//
// It is safe for concurrent use.
type movePacer struct {
	now         func() time.Duration
	requests    func() uint64
	processors  func() placement.Processors
	restAfter   func(took time.Duration) time.Duration // by the delays of writes
	needsRepair func() bool                            // it visits all replicas

	mu       sync.Mutex
	rate     int64 // snapshot.rate
	seen     uint64
	seenAt   time.Duration
	yielding bool
}

const (
	moveLookInterval = 250 * time.Millisecond
	// busyRequestsPerSecond is more than the nodes' own requests, and those of a command that waits for a move.
	busyRequestsPerSecond = 50
	// Rests begin when less than restIdleMax of the CPUs is idle, and are longest from restIdleMin on.
	restIdleMax, restIdleMin = 0.6, 0.3
	// Rests alone slow no snapshot to less than snapshot.rate/moveRateDivisor, or moveRateMin. Placement gives up a
	// move that is much slower.
	moveRateDivisor = 8
	moveRateMin     = 5 << 20
)

func (p *movePacer) setRate(bytesPerSecond int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rate = bytesPerSecond
}

// rest is raftgroup.Config.SnapshotRest.
func (p *movePacer) rest(bytes int, took time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := p.now(); now-p.seenAt >= moveLookInterval { // the first look of a move has the mean since the last move
		requests := p.requests()
		busy := float64(requests-min(p.seen, requests)) >= busyRequestsPerSecond*(now-p.seenAt).Seconds()
		p.yielding = busy && !p.needsRepair()
		p.seen, p.seenAt = requests, now
	}
	if !p.yielding {
		return 0
	}
	longest := time.Duration(bytes) * time.Second / time.Duration(max(p.rate/moveRateDivisor, moveRateMin))
	return min(max(p.restAfter(took), time.Duration(cpuScarcity(p.processors())*float64(longest))), longest)
}

// cpuScarcity returns the fraction of its longest rest that paced work takes, from 0 on idle CPUs to 1 on busy ones.
func cpuScarcity(cpu placement.Processors) float64 {
	if cpu.Count == 0 {
		return 0
	}
	return min(max((restIdleMax-cpu.Idle/cpu.Count)/(restIdleMax-restIdleMin), 0), 1)
}

// pacedTransport hands snapshot.rate to both of its users.
type pacedTransport struct {
	transport transportSettings
	moves     *movePacer
}

func (t pacedTransport) SetSnapshotRate(bytesPerSecond int64) {
	t.transport.SetSnapshotRate(bytesPerSecond)
	t.moves.setRate(bytesPerSecond)
}

// needsRepair reports whether a shard of this node has too few voters that answer, or replicas that differ. A disk that is
// short of space counts too, because moves relieve it.
func (n *Node) needsRepair() bool {
	disputed, _ := n.arbiter.open()
	if len(disputed) > 0 || n.disks.own.Load() > 0 || n.store.Disks().AnyFull() {
		return true
	}
	wanted := n.votersWanted()
	isSilent := func(m shard.Replica) bool {
		return m.Role != shard.Learner && m.Node != n.cfg.Identity.Node && !n.host.SupportedBy(m.Node)
	}
	for _, r := range n.store.Replicas() {
		state, _ := r.State()
		d, status := &state.Descriptor, r.Group().Status()
		if slices.ContainsFunc(d.Replicas, isSilent) || (status.Leading && countAnsweringVoters(d, &status) < wanted) {
			return true
		}
	}
	return false
}
