package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/prometheus/procfs"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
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

// reading has the counters of the load and the machine at one time. It takes no request: a node at its quota may answer seconds late.
type reading struct {
	at             time.Time
	writes, events uint64
	cpuSeconds     []float64                   // of the nodes, in the order of the endpoints
	periods        []localcluster.QuotaPeriods // likewise; nil without a limit
	idleSeconds    float64
}

func (l *runningLoad) read(limit *localcluster.CPULimit) (r reading, err error) {
	r = reading{at: time.Now(), writes: l.writes.Load(), events: l.events.Load()}
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return r, err
	}
	machine, err := proc.Stat()
	if err != nil {
		return r, err
	}
	r.idleSeconds = machine.CPUTotal.Idle + machine.CPUTotal.Iowait
	for _, p := range l.processes {
		stat, err := p.Stat()
		if err != nil {
			return r, err
		}
		r.cpuSeconds = append(r.cpuSeconds, stat.CPUTime())
	}
	r.periods, err = limit.Periods()
	return r, err
}

// figuresBetween returns what happened between two readings.
func figuresBetween(before, after *reading) (loadFigures, error) {
	seconds, writes := after.at.Sub(before.at).Seconds(), float64(after.writes-before.writes)
	if writes == 0 {
		return loadFigures{}, errors.New("no write was answered")
	}
	f := loadFigures{Rate: writes / seconds, Events: float64(after.events-before.events) / writes,
		MachineIdle: (after.idleSeconds - before.idleSeconds) / seconds / float64(runtime.NumCPU())}
	for i, cpu := range after.cpuSeconds {
		one := nodeFigures{Cores: (cpu - before.cpuSeconds[i]) / seconds}
		if after.periods != nil {
			one.Throttled = float64(after.periods[i].Throttled-before.periods[i].Throttled) /
				float64(max(after.periods[i].All-before.periods[i].All, 1))
		}
		f.Nodes = append(f.Nodes, one)
	}
	return f, nil
}

// nodeReports is what the nodes say of themselves while there is no load.
type nodeReports struct {
	nodes      []*pb.NodeInfo // in the order of the endpoints
	metaLeader uint64
}

func (cluster *testCluster) nodeReports(ctx context.Context) (r nodeReports, err error) {
	nodes, err := cluster.nodes(ctx)
	if err != nil {
		return r, err
	}
	for _, address := range cluster.endpoints {
		i := slices.IndexFunc(nodes, func(n *pb.NodeInfo) bool { return n.GetAddress() == address && n.GetCounters() != nil })
		if i < 0 {
			return r, fmt.Errorf("the node at %s does not report its counters", address)
		}
		r.nodes = append(r.nodes, nodes[i])
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	info, err := pb.NewClusterClient(cluster.conn).Info(ctx, &pb.InfoRequest{})
	r.metaLeader = info.GetMetaLeaderNode()
	return r, api.Error(err)
}

// addReports adds the counts per write of a whole load, with its warmup.
func (f *loadFigures) addReports(before, after nodeReports, writes uint64) {
	for i, n := range after.nodes {
		perWrite := func(counter string) float64 {
			return (n.GetCounters()[counter] - before.nodes[i].GetCounters()[counter]) / float64(writes)
		}
		f.OracleRequests += perWrite("revision_requests_total")
		f.Entries += perWrite("entries_total")
		f.Frames += perWrite("peer_frames_sent_total")
		f.Syncs += perWrite("wal_syncs_total")
		one := &f.Nodes[i]
		one.Node, one.MetaLeader, one.Replicas, one.Leaders = n.GetId(), n.GetId() == after.metaLeader, n.GetShards(), n.GetLeaders()
	}
}
