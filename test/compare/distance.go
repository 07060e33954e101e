package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/internal/proxy"
)

const (
	// distanceSettleTime lets a store notice the distance, and move its leaders.
	distanceSettleTime = 30 * time.Second
	// distanceNodeTime is about how much longer each node makes a turn.
	distanceNodeTime = 45 * time.Second
	// restTime is how long the keys rest before a quiet cluster is measured.
	restTime = 3 * time.Second
	// cutOffTime passes between cutting a node off and reading from it.
	cutOffTime = 5 * time.Second
)

// distanceFigure is the median latency of a call in round trips, in one round.
type distanceFigure struct {
	System    string  `json:"system"`
	Call      string  `json:"call"`
	Busy      bool    `json:"busy"`
	Home      float64 `json:"home"`      // at the node that leads etcd or the meta shard
	Elsewhere float64 `json:"elsewhere"` // the mean of the other nodes
	// Nodes has the figure of each node.
	Nodes []float64 `json:"nodes"`
}

// distanceRun is a cluster with a delay between its nodes, and a client next to each.
type distanceRun struct {
	*config
	report  *report
	store   string // etcdSystem or kiloraftName
	cluster *cluster
	sites   []*site
}

func (c *config) measureDistance(ctx context.Context, r *report, s system) (err error) {
	run := &distanceRun{config: c, report: r, store: s.name}
	if run.cluster, err = newCluster(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, run.stop()) }()
	if err := run.start(ctx, s); err != nil {
		return fmt.Errorf("starting: %w", err)
	}
	for _, step := range []func(context.Context) error{run.measureBusy, run.measureQuiet, run.measureCutOff} {
		if err := errors.Join(step(ctx), run.cluster.exitError()); err != nil {
			return err
		}
	}
	return nil
}

// stop kills the nodes, because one that is cut off does not stop in time.
func (r *distanceRun) stop() error {
	for _, s := range r.sites {
		_ = s.Close()
	}
	for _, n := range r.cluster.Nodes {
		n.Kill()
	}
	return r.cluster.stop()
}

func (r *distanceRun) start(ctx context.Context, s system) error {
	c := r.cluster
	c.size, c.initFlags = r.distanceMembers, []string{"--replicas", strconv.Itoa(r.distanceMembers)}
	c.addProxy()
	c.proxy.Delay(c.links(), r.roundTrip/2)
	if err := s.start(ctx, c, formTimeout); err != nil {
		return err
	}
	if s.name != etcdSystem {
		split := []string{"shard", "split"}
		for group := 1; group < keyGroups; group++ {
			split = append(split, "--at", groupKey(group, ""))
		}
		if err := r.command(ctx, c, split...); err != nil {
			return err
		}
	}
	for i := range c.Nodes {
		client, err := c.connect(i, "", "")
		if err != nil {
			return err
		}
		r.sites = append(r.sites, &site{Client: client, number: i})
	}
	return r.sites[0].fill(ctx)
}

func (r *distanceRun) measureBusy(ctx context.Context) error {
	loading, stop := context.WithCancel(ctx)
	defer stop()
	var load errgroup.Group
	for _, s := range r.sites {
		load.Go(func() error { return s.load(loading) })
	}
	bench.Sleep(ctx, distanceSettleTime)
	err := r.measureCalls(ctx, true)
	stop()
	return errors.Join(err, load.Wait())
}

func (r *distanceRun) measureQuiet(ctx context.Context) error { return r.measureCalls(ctx, false) }

// measureCalls makes each call at all sites. In a quiet cluster they take turns.
func (r *distanceRun) measureCalls(ctx context.Context, busy bool) error {
	for _, call := range siteCalls {
		if !busy && call.serializable {
			bench.Sleep(ctx, restTime)
		}
		home, err := r.findHome(ctx)
		if err != nil {
			return err
		}
		var calling errgroup.Group
		if !busy {
			calling.SetLimit(1)
		}
		latencies := make([]time.Duration, len(r.sites))
		for i, s := range r.sites {
			calling.Go(func() (err error) {
				latencies[i], err = s.medianLatency(ctx, call, r.roundTrip)
				return err
			})
		}
		if err := calling.Wait(); err != nil {
			return fmt.Errorf("%s: %w", call.name, err)
		}
		f := distanceFigure{System: r.store, Call: call.name, Busy: busy}
		for i, latency := range latencies {
			trips := float64(latency) / float64(r.roundTrip)
			f.Nodes = append(f.Nodes, trips)
			if i == home {
				f.Home = trips
			} else {
				f.Elsewhere += trips / float64(len(latencies)-1)
			}
		}
		logf("%-10s  busy: %-5v  %-20s %4.1f / %4.1f round trips; at each node: %.1f",
			r.store, busy, call.name, f.Home, f.Elsewhere, f.Nodes)
		r.report.Distance = append(r.report.Distance, f)
	}
	return nil
}

// findHome returns the index of the node that leads etcd or the meta shard.
func (r *distanceRun) findHome(ctx context.Context) (home int, err error) {
	err = r.cluster.waitUntil(ctx, readyTimeout, func(ctx context.Context) bool {
		home = slices.IndexFunc(r.sites, func(s *site) bool { return leads(ctx, s.Client) })
		return home >= 0
	})
	return home, err
}

// measureCutOff notes which serializable reads a node serves that reaches no other one.
func (r *distanceRun) measureCutOff(ctx context.Context) error {
	home, err := r.findHome(ctx)
	if err != nil {
		return err
	}
	alone := (home + 1) % len(r.sites)
	for other := range r.sites {
		r.cluster.proxy.Block(proxy.Between([]int{alone + 1}, []int{other + 1}))
	}
	bench.Sleep(ctx, cutOffTime)
	for _, call := range siteCalls {
		if !call.serializable {
			continue
		}
		served := 1.0
		if _, err := r.sites[alone].medianLatency(ctx, call, r.roundTrip); err != nil {
			logf("%-10s  cut off: %s: %v", r.store, call.name, err)
			served = 0
		}
		r.report.CutOff.note(r.store, call.name+" (1: served)", served)
	}
	return ctx.Err()
}

// roundTrips returns the medians of all rounds.
func (r *report) roundTrips(system, call string, busy bool) (home, elsewhere float64) {
	var homes, others []float64
	for _, f := range r.Distance {
		if f.System == system && f.Call == call && f.Busy == busy {
			homes, others = append(homes, f.Home), append(others, f.Elsewhere)
		}
	}
	return median(homes), median(others)
}

func (r *report) distanceTable() [][]string {
	rows := [][]string{{"round trips: at the leader / elsewhere", "etcd, quiet", "Kiloraft, quiet", "etcd, busy",
		"Kiloraft, busy"}}
	if len(r.Distance) == 0 {
		return rows
	}
	for _, call := range siteCalls {
		row := []string{call.name}
		for _, busy := range []bool{false, true} {
			for _, system := range []string{etcdSystem, kiloraftName} {
				home, elsewhere := r.roundTrips(system, call.name, busy)
				row = append(row, ratioText(home)+" / "+ratioText(elsewhere))
			}
		}
		rows = append(rows, row)
	}
	return rows
}
