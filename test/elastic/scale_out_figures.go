package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// loadFigures are the results of one load on one cluster.
type loadFigures struct {
	Load        string        `json:"load"`
	Rate        float64       `json:"writes_per_second"`
	Ratio       float64       `json:"ratio"` // to the rate of the smallest cluster
	Quota       float64       `json:"quota_cores"`
	Nodes       []nodeFigures `json:"nodes"`
	MachineIdle float64       `json:"machine_idle"` // fraction of all cores

	// Per write, of all nodes together.
	OracleRequests float64 `json:"oracle_requests"`
	Entries        float64 `json:"entries"`
	Frames         float64 `json:"frames"`
	Syncs          float64 `json:"syncs"`
	Events         float64 `json:"events"` // that watches have received
}

type nodeFigures struct {
	Node       uint64  `json:"node"`
	MetaLeader bool    `json:"meta_leader"`
	Replicas   uint64  `json:"replicas"`
	Leaders    uint64  `json:"leaders"`
	Cores      float64 `json:"cores"`
	Throttled  float64 `json:"throttled"` // fraction of the periods in which it used up its quota
}

func (f *loadFigures) busiest() nodeFigures {
	return slices.MaxFunc(f.Nodes, func(a, b nodeFigures) int { return cmp.Compare(a.Cores, b.Cores) })
}

// reading has the counters of the load, the nodes and the machine at one time.
type reading struct {
	at             time.Time
	writes, events uint64
	metaLeader     uint64
	nodes          []*pb.NodeInfo // in the order of the endpoints
	periods        []quotaPeriods // likewise; nil without a limit
	idleSeconds    float64
}

func (cluster *testCluster) read(ctx context.Context, l *runningLoad, limit *processorLimit) (r reading, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	info, err := pb.NewClusterClient(cluster.conn).Info(ctx, &pb.InfoRequest{})
	if err != nil {
		return r, api.Error(err)
	}
	nodes, err := cluster.nodes(ctx)
	if err != nil {
		return r, err
	}
	r = reading{at: time.Now(), writes: l.writes.Load(), events: l.events.Load(), metaLeader: info.GetMetaLeaderNode(), idleSeconds: machineIdleSeconds()}
	for _, address := range cluster.endpoints {
		i := slices.IndexFunc(nodes, func(n *pb.NodeInfo) bool { return n.GetAddress() == address && n.GetCounters() != nil })
		if i < 0 {
			return r, fmt.Errorf("the node at %s does not report its counters", address)
		}
		r.nodes = append(r.nodes, nodes[i])
	}
	r.periods, err = limit.periods()
	return r, err
}

// machineIdleSeconds returns for how long the machine's cores have been idle or waited for a disk; 0 without Linux's /proc.
func machineIdleSeconds() float64 {
	const ticksPerSecond = 100
	var user, nice, system, idle, wait float64
	text, _ := os.ReadFile("/proc/stat")
	_, _ = fmt.Sscanf(string(text), "cpu %f %f %f %f %f", &user, &nice, &system, &idle, &wait)
	return (idle + wait) / ticksPerSecond
}

// figuresBetween returns what happened between two readings.
func figuresBetween(before, after *reading) (loadFigures, error) {
	seconds, writes := after.at.Sub(before.at).Seconds(), float64(after.writes-before.writes)
	if writes == 0 {
		return loadFigures{}, errors.New("no write was answered")
	}
	f := loadFigures{Rate: writes / seconds, Events: float64(after.events-before.events) / writes,
		MachineIdle: (after.idleSeconds - before.idleSeconds) / seconds / float64(runtime.NumCPU())}
	for i, n := range after.nodes {
		grown := func(counter string) float64 { return n.GetCounters()[counter] - before.nodes[i].GetCounters()[counter] }
		f.OracleRequests += grown("revision_requests_total") / writes
		f.Entries += grown("entries_total") / writes
		f.Frames += grown("peer_frames_sent_total") / writes
		f.Syncs += grown("wal_syncs_total") / writes
		one := nodeFigures{Node: n.GetId(), MetaLeader: n.GetId() == after.metaLeader, Replicas: n.GetShards(), Leaders: n.GetLeaders(),
			Cores: grown("process_cpu_seconds_total") / seconds}
		if after.periods != nil {
			one.Throttled = float64(after.periods[i].throttled-before.periods[i].throttled) / float64(max(after.periods[i].all-before.periods[i].all, 1))
		}
		f.Nodes = append(f.Nodes, one)
	}
	return f, nil
}
