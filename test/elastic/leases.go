package main

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	leaseTTL   = 15 * time.Second // a session is kept alive three times in it
	leasesGoal = 0.10             // cores, of all nodes and the client together
)

// leaseFigures are the results of leases. Processor time is in cores, and includes what an idle cluster takes.
type leaseFigures struct {
	Leases     int     `json:"leases"`
	Opened     float64 `json:"opened_per_second"` // a grant and a put
	KeepAlives float64 `json:"keep_alives_per_second"`
	Nodes      float64 `json:"nodes_cores"`
	Client     float64 `json:"client_cores"`
	Closed     float64 `json:"closed_per_second"`
}

// leases opens many sessions with one key each, measures what it costs to keep them alive, and closes them.
func leases(ctx context.Context, cluster *testCluster, r *report) (err error) {
	c, sessions := cluster.client, make([]*client.Session, cluster.Scale.Keys)
	f := leaseFigures{Leases: len(sessions)}
	cluster.logf("opening %s sessions", words.Count(cluster.Scale.Keys))
	f.Opened, err = forEachSession(ctx, len(sessions), func(ctx context.Context, i int) (err error) {
		if sessions[i], err = c.NewSession(ctx, leaseTTL); err == nil {
			_, err = c.Put(ctx, fmt.Append([]byte{byte(i)}, i), nil, client.WithLease(sessions[i].Lease()))
		}
		return err
	})
	if err != nil {
		return err
	}
	cluster.logf("keeping them alive for %v", cluster.Scale.Busy)
	if err := cluster.measureKeepAlives(ctx, &f); err != nil {
		return err
	}
	cluster.logf("closing them")
	f.Closed, err = forEachSession(ctx, len(sessions), func(ctx context.Context, i int) error {
		if err := sessions[i].Err(); err != nil {
			return err
		}
		return sessions[i].Close(ctx)
	})
	if err != nil {
		return err
	}
	for kv, err := range c.Scan(ctx, client.ScanOptions{Limit: 1}) {
		if err != nil {
			return err
		}
		r.fail("key %s has outlived its lease", client.FormatKey(kv.Key))
	}
	r.setFigures(f)
	r.Summary = fmt.Sprintf("leases=%d opened=%.0f/s keep_alives=%.0f/s cpu_nodes=%.1f%% cpu_client=%.1f%% closed=%.0f/s", f.Leases, f.Opened, f.KeepAlives, 100*f.Nodes, 100*f.Client, f.Closed)
	if cluster.Scale.Strict && f.Nodes+f.Client > leasesGoal {
		r.fail("the keep-alives take %.1f %% of a core, the goal is %.0f %%", 100*(f.Nodes+f.Client), 100*leasesGoal)
	}
	return nil
}

// forEachSession calls do for each of n sessions, for many at a time. It returns the calls per second.
func forEachSession(ctx context.Context, n int, do func(context.Context, int) error) (float64, error) {
	began := time.Now()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(rateClients)
	for i := range n {
		group.Go(func() error { return do(ctx, i) })
	}
	err := group.Wait()
	return float64(n) / time.Since(began).Seconds(), err
}

func (cluster *testCluster) measureKeepAlives(ctx context.Context, f *leaseFigures) error {
	bench.Sleep(ctx, warmup)
	before, err := cluster.leaseCounters(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	bench.Sleep(ctx, cluster.Scale.Busy)
	after, err := cluster.leaseCounters(ctx)
	seconds := time.Since(began).Seconds()
	f.KeepAlives = (after.keepAlives - before.keepAlives) / seconds
	f.Nodes = (after.nodesSeconds - before.nodesSeconds) / seconds
	f.Client = (after.clientSeconds - before.clientSeconds) / seconds
	return err
}

type leaseCounters struct{ keepAlives, nodesSeconds, clientSeconds float64 }

func (cluster *testCluster) leaseCounters(ctx context.Context) (c leaseCounters, err error) {
	var own syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &own); err != nil {
		return c, err
	}
	c.clientSeconds = time.Duration(own.Utime.Nano() + own.Stime.Nano()).Seconds()
	nodes, err := cluster.nodes(ctx)
	for _, n := range nodes {
		c.keepAlives += n.GetCounters()["lease_keep_alives_total"]
		c.nodesSeconds += n.GetCounters()["process_cpu_seconds_total"]
	}
	return c, err
}
