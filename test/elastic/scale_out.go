package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// Shards, clients and keys grow in proportion to the nodes, so a node has the same work in every cluster. With a fixed number
// of shards, a larger cluster would put more writes into each log entry, and look better than it is.
const (
	shardsPerNode = 8
	// clientsPerNode gives three nodes the 1,024 clients with which test/compare measures a peak. Fewer do not reach it.
	clientsPerNode = 341
	// nodeShareOfMachine is each node's quota. Nine nodes leave more than a third of the machine to the load.
	nodeShareOfMachine = 0.07
	// scaleOutGoal is the least rate per node, as a fraction of that in the smallest cluster: nine nodes take 2.2 times the
	// writes of three.
	scaleOutGoal = 2.2 / 3
	// A measurement says something about the nodes only if the busiest one used quotaUsedMin of its quota, and
	// machineIdleMin of the machine was idle.
	quotaUsedMin   = 0.9
	machineIdleMin = 0.05

	nodesMax   = 9               // more do not fit into the machine
	clientsMax = 1024            // more would wait longer than operationTimeout
	windowMax  = 2 * time.Minute // all loads fit into partTimeout
)

// scaleOutConfig configures the part "scale".
type scaleOutConfig struct {
	Nodes   []int         `json:"nodes"`   // sizes of the clusters, ascending
	Loads   []string      `json:"loads"`   // names from writeLoads
	Clients int           `json:"clients"` // per node
	Window  time.Duration `json:"window"`  // for which each load is measured
}

// setFlags checks and sets the values of -nodes, -loads, -clients and -window.
func (c *scaleOutConfig) setFlags(nodes, loads string, clients int, window time.Duration) error {
	for text := range strings.SplitSeq(nodes, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 3 || n > nodesMax || len(c.Nodes) > 0 && n <= slices.Max(c.Nodes) {
			return fmt.Errorf("-nodes: it is %q and must be ascending numbers between 3 and %d", nodes, nodesMax)
		}
		c.Nodes = append(c.Nodes, n)
	}
	c.Loads = strings.Split(loads, ",")
	for _, name := range c.Loads {
		if !slices.Contains(loadNames(), name) {
			return fmt.Errorf("-loads: %q is not one of %s", name, strings.Join(loadNames(), ", "))
		}
	}
	if c.Clients = clients; clients < 1 || clients > clientsMax {
		return fmt.Errorf("-clients: it is %d and must be between 1 and %d", clients, clientsMax)
	}
	if c.Window = cmp.Or(window, c.Window); c.Window < time.Second || c.Window > windowMax {
		return fmt.Errorf("-window: it is %v and must be between 1s and %v", window, windowMax)
	}
	return nil
}

// nodeCores returns the quota of each node, in cores.
func nodeCores() float64 { return nodeShareOfMachine * float64(runtime.NumCPU()) }

// runScaleOut measures clusters of several sizes, each in a demo of its own, and compares them.
func runScaleOut(ctx context.Context, p part, cfg config) *report {
	r := &report{Part: p.name}
	var all []loadFigures
	for _, nodes := range cfg.scale.ScaleOut.Nodes {
		p.nodes, p.shards = nodes, nodes*shardsPerNode
		one := p.runInDemo(ctx, cfg)
		for _, text := range one.Failures {
			r.fail("%d nodes: %s", nodes, text)
		}
		var figures []loadFigures
		if json.Unmarshal(one.Figures, &figures) != nil { // not measured
			break
		}
		all, r.Environment = append(all, figures...), one.Environment
	}
	compareSizes(r, all, cfg.scale.Strict)
	r.OK = len(r.Failures) == 0
	return r
}

// scaleOut measures the peak of each load on one cluster, whose nodes are limited to the same CPU.
func scaleOut(ctx context.Context, cluster *testCluster, r *report) error {
	c := &cluster.Scale.ScaleOut
	if err := cluster.awaitBalance(ctx); err != nil {
		return err
	}
	limit, err := limitProcessors(cluster.endpoints, nodeCores())
	switch {
	case err == nil:
		defer limit.Remove()
	case cluster.Scale.Strict:
		return fmt.Errorf("%w; run this as root on Linux, with a writable %s", err, localcluster.CgroupRoot)
	default:
		cluster.logf("the nodes are not limited, so more of them will not carry more: %v", err)
		limit = &localcluster.CPULimit{}
	}
	var figures []loadFigures
	for _, l := range writeLoads {
		if !slices.Contains(c.Loads, l.name) {
			continue
		}
		cluster.logf("%d nodes with %.2f cores each: %s for %v", len(cluster.endpoints), nodeCores(), l.name, c.Window)
		f, err := cluster.measureLoad(ctx, l, limit)
		if err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
		figures = append(figures, f)
	}
	r.setFigures(figures)
	return nil
}

// awaitBalance waits until placement has spread replicas and leaders, and has left them alone for a poll.
func (cluster *testCluster) awaitBalance(ctx context.Context) error {
	cluster.logf("waiting until %d nodes have their replicas and leaders", len(cluster.endpoints))
	var before []nodeUsage
	for deadline := time.Now().Add(balanceTimeout); time.Now().Before(deadline) && bench.Sleep(ctx, pollInterval); {
		now, shards, err := cluster.usage(ctx)
		if err != nil {
			return err
		}
		if isBalanced(now, shards) && slices.EqualFunc(before, now, func(a, b nodeUsage) bool { return a.Replicas == b.Replicas && a.Leaders == b.Leaders }) {
			return nil
		}
		before = now
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("replicas and leaders are not balanced after %v: %+v", balanceTimeout, before)
}

// isBalanced reports whether every shard has a leader, and no node is further from the mean than placement tolerates.
func isBalanced(nodes []nodeUsage, shards int) bool {
	const leadersApartMax, replicasApartMax = 2, 3
	leaders, replicas := 0, 0
	for _, n := range nodes {
		leaders, replicas = leaders+n.Leaders, replicas+n.Replicas
	}
	near := func(own, sum, apart int) bool { return max(own*len(nodes)-sum, sum-own*len(nodes)) <= apart*len(nodes) }
	return leaders == shards && !slices.ContainsFunc(nodes, func(n nodeUsage) bool {
		return !near(n.Leaders, leaders, leadersApartMax) || !near(n.Replicas, replicas, replicasApartMax)
	})
}

// compareSizes sets each figure's ratio to the smallest cluster under the same load, and fills the report. figures are
// in order of size.
func compareSizes(r *report, figures []loadFigures, strict bool) {
	rows := [][]string{{"load", "nodes", "writes/s", "ratio", "CPU, µs: all", "mean", "busiest", "meta leader",
		"oracle requests", "entries", "frames", "syncs", "quota used", "throttled", "machine idle"}}
	var summary []string
	for _, l := range writeLoads {
		var smallest, largest *loadFigures
		for i := range figures {
			f := &figures[i]
			if f.Load != l.name {
				continue
			}
			if largest = f; smallest == nil {
				smallest = f
			}
			f.Ratio = f.Rate / smallest.Rate
			rows = append(rows, f.row())
			if strict && l.judged {
				f.checkLimitBinds(r)
			}
		}
		if largest == nil {
			continue
		}
		summary = append(summary, fmt.Sprintf("%s=%.2f", l.name, largest.Ratio))
		if goal := scaleOutGoal * float64(len(largest.Nodes)) / float64(len(smallest.Nodes)); strict && l.judged && largest.Ratio < goal {
			r.fail("%s: %d nodes take %.2f times the writes of %d, the goal is %.2f", l.name, len(largest.Nodes), largest.Ratio, len(smallest.Nodes), goal)
		}
	}
	r.setFigures(figures)
	r.Table = formatTable(rows) + "CPU and counts are per write. Quota used and throttled periods are those of the busiest node.\n"
	r.Summary = strings.Join(summary, " ")
}

func (f *loadFigures) checkLimitBinds(r *report) {
	if used := f.busiest().Cores / f.Quota; used < quotaUsedMin {
		r.fail("%s on %d nodes: the busiest node used only %.0f %% of its quota, so something else was the limit", f.Load, len(f.Nodes), 100*used)
	}
	if f.MachineIdle < machineIdleMin {
		r.fail("%s on %d nodes: only %.0f %% of the machine was idle, so it may have been the limit; run nothing else meanwhile", f.Load, len(f.Nodes), 100*f.MachineIdle)
	}
}

func (f *loadFigures) row() []string {
	var all, meta float64
	for _, n := range f.Nodes {
		if all += n.Cores; n.MetaLeader {
			meta = n.Cores
		}
	}
	micros := func(cores float64) string { return fmt.Sprintf("%.1f", 1e6*cores/f.Rate) }
	number := func(v float64) string { return fmt.Sprintf("%.2f", v) }
	percent := func(v float64) string { return fmt.Sprintf("%.0f %%", 100*v) }
	busiest := f.busiest()
	return []string{f.Load, fmt.Sprint(len(f.Nodes)), count(f.Rate), number(f.Ratio),
		micros(all), micros(all / float64(len(f.Nodes))), micros(busiest.Cores), micros(meta),
		fmt.Sprintf("%.3f", f.OracleRequests), number(f.Entries), number(f.Frames), number(f.Syncs),
		percent(busiest.Cores / f.Quota), percent(busiest.Throttled), percent(f.MachineIdle)}
}
