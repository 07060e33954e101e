package bench

import (
	"context"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// StatusFunc returns the cluster's status, from any node.
type StatusFunc func(ctx context.Context) (*kiloraftpb.StatusResponse, error)

// clusterCounters are the live nodes' counters at one time.
type clusterCounters struct {
	shards int
	nodes  map[uint64]nodeCounters // by ID
}

type nodeCounters struct {
	incarnation uint64
	counters    map[string]float64
}

// statusTimeout bounds a request to the cluster, so that it does not delay the run.
const statusTimeout = 2 * time.Second

// readCounters returns nil if the cluster does not answer.
func readCounters(ctx context.Context, c *Config) *clusterCounters {
	if c.Status == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	status, err := c.Status(ctx)
	if err != nil {
		return nil
	}
	s := &clusterCounters{shards: int(status.GetShards()), nodes: map[uint64]nodeCounters{}}
	for _, n := range status.GetNodeInfos() {
		if n.GetLive() {
			s.nodes[n.GetId()] = nodeCounters{incarnation: n.GetIncarnation(), counters: n.GetCounters()}
		}
	}
	return s
}

// clusterFigures returns what the servers did per operation, from their counters before and after
// the measured phase. A figure is nil if the servers do not have its counter. All are nil if a
// node has joined, left or restarted meanwhile.
func clusterFigures(before, after *clusterCounters, ops, puts uint64) *Cluster {
	if after == nil {
		return nil
	}
	c := &Cluster{Shards: after.shards, Nodes: len(after.nodes)}
	if before == nil || !sameIncarnations(before, after) {
		return c
	}
	grown := func(counter string) (sum float64, known bool) {
		for id, n := range after.nodes {
			now, ok := n.counters[counter]
			if !ok {
				return 0, false
			}
			sum += now - before.nodes[id].counters[counter]
		}
		return sum, true
	}
	ratio := func(counter string, per float64, scale float64) *float64 {
		sum, known := grown(counter)
		if !known || per == 0 {
			return nil
		}
		v := sum / per * scale
		return &v
	}
	rounds, _ := grown("rounds_total")
	entries, _ := grown("entries_total")
	allocations, _ := grown("revision_requests_total")
	c.FsyncsPerPut = ratio("wal_syncs_total", float64(puts), 1)
	c.CommitsPerPut = ratio("commits_total", float64(puts), 1)
	c.GroupsPerRound = ratio("groups_in_rounds_total", rounds, 1)
	c.OperationsPerEntry = ratio("operations_total", entries, 1)
	c.RevisionsPerAllocation = ratio("revisions_allocated_total", allocations, 1)
	c.ServerCPUMicrosPerOp = ratio("process_cpu_seconds_total", float64(ops), 1e6)
	return c
}

func sameIncarnations(a, b *clusterCounters) bool {
	if len(a.nodes) != len(b.nodes) {
		return false
	}
	for id, n := range a.nodes {
		if m, ok := b.nodes[id]; !ok || m.incarnation != n.incarnation {
			return false
		}
	}
	return len(a.nodes) > 0
}
