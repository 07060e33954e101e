package driver

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// loadModel is a uniform load on a cluster whose nodes have few processors. A write costs its shard's
// leader twice as much as a follower. Clients wait for busy nodes.
type loadModel struct {
	*cluster
	demand     float64 // operations per second that clients would make
	processors float64 // of each node
	busySince  map[shard.ID]time.Duration
	suggested  map[shard.ID]shard.Epoch
}

const (
	leaderSeconds   = 30e-6 // of a processor, for one operation
	followerSeconds = 15e-6
)

// step computes what the nodes serve now, and returns the total.
func (m *loadModel) step() (served float64) {
	width := func(s *fakeShard) float64 { // of the keys; all are within the first byte
		position := func(key []byte) float64 {
			if len(key) < 2 {
				return 0
			}
			return float64(key[1])
		}
		start, end := position(s.d.Span.Start), position(s.d.Span.End)
		if s.d.Span.End[0] != shard.UserKeyspace {
			end = 256
		}
		return (end - start) / 256
	}
	users := m.shards[1:]
	rates := make([]float64, len(users))
	for i, s := range users {
		rates[i] = m.demand * width(s)
	}
	var used map[shard.NodeID]float64
	for range 50 {
		used = map[shard.NodeID]float64{}
		for i, s := range users {
			for _, r := range s.d.Replicas {
				cost := followerSeconds
				if r.Node == s.leader {
					cost = leaderSeconds
				}
				used[r.Node] += rates[i] * cost
			}
		}
		for i, s := range users { // clients of an overloaded leader slow down
			if over := used[s.leader] / m.processors; over > 1 {
				rates[i] /= over
			}
		}
	}
	now := m.env.Now()
	for i, s := range users {
		s.load = placement.Load{Writes: rates[i]}
		served += rates[i]
		if m.suggested[s.d.ID] != s.d.Epoch {
			m.suggested[s.d.ID], m.busySince[s.d.ID], s.splitKey = s.d.Epoch, now, nil
		}
		busy := used[s.leader] > 0.9*m.processors
		if !busy {
			m.busySince[s.d.ID], s.splitKey = now, nil
		}
		if w := width(s); busy && now >= m.busySince[s.d.ID]+10*time.Second && w > 1.0/64 {
			var start float64
			if len(s.d.Span.Start) > 1 {
				start = float64(s.d.Span.Start[1])
			}
			s.splitKey, s.byLoad = shard.UserKey([]byte{byte(start + w*128)}), true
		}
	}
	m.cluster.processors = map[shard.NodeID]placement.Processors{}
	for n := range m.nodes { //order-free: each is computed alone
		u := min(used[n], m.processors)
		m.cluster.processors[n] = placement.Processors{Count: m.processors, Used: u, Idle: m.processors - u, IdlestWorker: 1}
	}
	return served
}

// run lets time pass, and returns what is served at the end.
func (m *loadModel) run(seconds int) (served float64) {
	for range seconds {
		served = m.step()
		m.env.Advance(time.Second)
	}
	return served
}

func newLoadModel(t *testing.T, nodes int, demand float64) *loadModel {
	m := &loadModel{cluster: newCluster(t, nodes, 1), demand: demand, processors: 1, busySince: map[shard.ID]time.Duration{}, suggested: map[shard.ID]shard.Epoch{}}
	m.setShardCounter()
	d := m.newDriver()
	d.Tune(func(t *Tuning) { t.Rebalance = true })
	d.Start(1)
	m.env.Advance(10 * time.Second)
	return m
}

// A load that one node cannot serve spreads over all nodes by itself, and more is served than before. Then
// the number of shards stays as it is.
func TestLoadSpreadsByItself(t *testing.T) {
	m := newLoadModel(t, 4, 60_000)
	first := m.run(5)
	last := m.run(300)
	leaders := m.leaders()
	t.Logf("%.0f operations per second, then %.0f with %d shards; leaders %v", first, last, len(m.shards)-1, leaders)
	if last < 1.5*first || slices.Min(leaders) == 0 {
		t.Errorf("%.0f operations per second, then %.0f; leaders by node: %v", first, last, leaders)
	}
	shards := len(m.shards)
	if m.run(300); len(m.shards) != shards || shards > 12 {
		t.Errorf("%d shards, then %d", shards, len(m.shards))
	}
}

// A load that one node can serve leaves the shard whole.
func TestLoadThatANodeServesSplitsNothing(t *testing.T) {
	m := newLoadModel(t, 4, 25_000)
	if m.run(120); m.splits != 0 {
		t.Errorf("%d splits", m.splits)
	}
}

func TestLeadersWithLargeReadsSpread(t *testing.T) {
	w := newCluster(t, 3, 24)
	d := w.newDriver()
	d.Tune(func(t *Tuning) { t.Rebalance = true })
	d.Start(1)
	w.env.Advance(time.Minute)
	scanned := slices.DeleteFunc(slices.Clone(w.shards[1:]), func(s *fakeShard) bool { return s.leader != 2 })[:6]
	for _, s := range scanned {
		s.load = placement.Load{Reads: 1, ExtraReads: 5000}
	}
	w.env.Advance(2 * time.Minute)
	var led [3]int
	for _, s := range scanned {
		led[s.leader-1]++
	}
	if slices.Min(led[:]) == 0 || slices.Max(led[:]) > 3 {
		t.Errorf("leaders of the scanned shards by node: %v", led)
	}
}
