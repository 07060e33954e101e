package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const zoneCount = 3

// zonedCluster is a cluster with TLS, whose node with the index i is in zone i mod zoneCount.
type zonedCluster struct {
	localcluster.Cluster[*localcluster.Node]
	credentials credentials.TransportCredentials // of an admin
	processes   []*subprocess.Process            // also those that have ended
}

func (c *zonedCluster) certsDir() string { return filepath.Join(c.Dir, "certs") }

func (c *zonedCluster) createCertificates(ctx context.Context) error {
	dir := c.certsDir()
	c.Flags = []string{"--certs-dir", dir}
	for _, args := range [][]string{{"create-ca"}, {"create-node", "127.0.0.1"}, {"create-client", "ops", "--admin"}} {
		if err := c.Command(ctx, nil, append([]string{"cert"}, args...)...); err != nil {
			return err
		}
	}
	source, err := certs.OpenClient(dir, "ops", slog.Default())
	if err == nil {
		c.credentials = source.ClientCredentials()
	}
	return err
}

// create starts a new cluster. The flags are for `kiloraft init`.
func (c *zonedCluster) create(ctx context.Context, nodes int, flags ...string) error {
	c.Nodes = nil
	if err := c.growTo(1); err != nil {
		return err
	}
	if err := c.Command(ctx, nil, append([]string{"init", "--timeout", "1m"}, flags...)...); err != nil {
		return err
	}
	if err := c.growTo(nodes); err != nil {
		return err
	}
	return c.AwaitHealthy(ctx)
}

// growTo starts further nodes, all at once.
func (c *zonedCluster) growTo(nodes int) error {
	for i := len(c.Nodes); i < nodes; i++ {
		http, err := c.Reserve()
		n := &localcluster.Node{HTTP: http, Flags: append([]string{"--locality", zoneOf(i)}, c.Flags...)}
		if i > 0 {
			n.Flags = append(n.Flags, "--join", c.Nodes[0].Address)
		}
		if err := errors.Join(err, c.Add(n)); err != nil {
			return err
		}
		if err := c.start(c.Binary, n); err != nil {
			return err
		}
	}
	return nil
}

func zoneOf(index int) string { return fmt.Sprint("zone=z", index%zoneCount) }

func (c *zonedCluster) zone(zone int) (nodes []*localcluster.Node) {
	for i := zone; i < len(c.Nodes); i += zoneCount {
		nodes = append(nodes, c.Nodes[i])
	}
	return nodes
}

func (c *zonedCluster) start(binary string, nodes ...*localcluster.Node) error {
	for _, n := range nodes {
		if err := n.Start(binary); err != nil {
			return err
		}
		c.processes = append(c.processes, n.Process())
	}
	return nil
}

// stopTogether sends a signal to some nodes at once. It fails if one has ended earlier, or does not end.
func stopTogether(signal syscall.Signal, nodes []*localcluster.Node) error {
	var stopping errgroup.Group
	for _, n := range nodes {
		stopping.Go(func() error { return errors.Join(n.ExitError(), n.Stop(signal)) })
	}
	return stopping.Wait()
}

// zonedStatus is the part of `kiloraft status` that the steps need.
type zonedStatus struct {
	localcluster.Status
	MayFail struct{ Localities []string } `json:"may_fail"`
}

// await asks for the status until check accepts it.
func (c *zonedCluster) await(ctx context.Context, check func(zonedStatus) error) (last error) {
	for ctx.Err() == nil {
		var s zonedStatus
		if last = c.Command(context.WithoutCancel(ctx), &s, "status"); last == nil {
			last = check(s)
		}
		if last == nil {
			return nil
		}
		bench.Sleep(ctx, 3*pollInterval)
	}
	return errors.Join(ctx.Err(), last)
}

func (c *zonedCluster) awaitLive(ctx context.Context) error {
	return c.await(ctx, func(s zonedStatus) error {
		if s.NodesLive < len(c.Nodes) {
			return fmt.Errorf("%d of %d nodes are live", s.NodesLive, len(c.Nodes))
		}
		return nil
	})
}

// awaitSafe waits until the cluster is healthy, and would survive the loss of any zone.
func (c *zonedCluster) awaitSafe(ctx context.Context) error {
	if err := c.AwaitHealthy(ctx); err != nil {
		return err
	}
	return c.await(ctx, func(s zonedStatus) error {
		if len(s.MayFail.Localities) < zoneCount {
			return fmt.Errorf("only these zones may fail: %q", s.MayFail.Localities)
		}
		return nil
	})
}

// awaitEven waits until each node has a fair share of the replicas.
func (c *zonedCluster) awaitEven(ctx context.Context) error {
	return c.await(ctx, func(s zonedStatus) error {
		least := int(fairShare * float64(zoneCount*s.Shards) / float64(len(c.Nodes)))
		isShort := func(m localcluster.Member) bool { return m.Shards < least }
		if len(s.Members) < len(c.Nodes) || slices.ContainsFunc(s.Members, isShort) {
			return fmt.Errorf("not every node has %d replicas: %v", least, s.Members)
		}
		return nil
	})
}

// cpuSeconds returns the CPU time that all nodes have used so far.
func (c *zonedCluster) cpuSeconds() (seconds float64) {
	for _, p := range c.processes {
		if p.Running() {
			seconds += statOf(p).CPUTime()
		} else {
			seconds += (p.State().UserTime() + p.State().SystemTime()).Seconds()
		}
	}
	return seconds
}

func (c *zonedCluster) residentMiBMax() (most int) {
	for _, p := range c.processes {
		if p.Running() {
			most = max(most, statOf(p).ResidentMemory()>>20)
		}
	}
	return most
}

// statOf returns zeros if the process has just ended, or the system has no /proc.
func statOf(p *subprocess.Process) (stat procfs.ProcStat) {
	if proc, err := procfs.NewProc(p.ID()); err == nil {
		stat, _ = proc.Stat()
	}
	return stat
}
