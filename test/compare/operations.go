package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
)

// operationsConfig holds the flags of the part operations.
type operationsConfig struct {
	phases                     []string
	objects, valueBytes, nodes int
	quiet, downtime            time.Duration
}

func (c *config) addOperationsFlags(f *flags) {
	o := &c.operations
	var names []string
	for _, p := range operationsPhases {
		names = append(names, p.name)
	}
	f.choices(&o.phases, "operations", names, "the part operations has these `PHASES`")
	bounded(f, &o.objects, "operations-objects", 10_000_000, 1, 900_000_000, "on `N` objects")
	bounded(f, &o.valueBytes, "operations-bytes", 256, 32, 1<<20, "of `N` bytes each")
	bounded(f, &o.nodes, "operations-nodes", 5000, 50, 1_000_000, "under the load of `N` nodes of Kubernetes")
	bounded(f, &o.quiet, "operations-quiet", time.Minute, time.Second, time.Hour,
		"the phase quiet lasts `DURATION`, and a sixth of it follows each operation")
	bounded(f, &o.downtime, "operations-downtime", 5*time.Minute, 0, time.Hour, "a node is dead for `DURATION`")
}

// checkMachine counts one further copy of the data: first the fourth node's store, and then the backup.
func (o *operationsConfig) checkMachine() error {
	dataBytes := uint64(o.objects) * uint64(standingKeyBytes+o.valueBytes)
	return checkSpace("operations", dataBytes*(clusterNodes+1)/clusterNodes)
}

func (o *operationsConfig) expectedTime() time.Duration {
	return startAndStop + 3*o.quiet + o.downtime + times(3*o.objects, time.Second/fillKeysPerSecond)
}

// operationsDay is a run of the part operations.
type operationsDay struct {
	*config
	cluster *cluster
	fourth  []string // the two addresses of the node that replaces another one
	tally   operationsTally
}

func (c *config) measureOperations(ctx context.Context, r *report) error {
	s := c.plainKiloraft()
	return withCluster(ctx, s, func(cluster *cluster) error {
		fourth, err := cluster.reserveAddresses(2)
		if err != nil {
			return err
		}
		d := &operationsDay{config: c, cluster: cluster, fourth: fourth}
		d.tally.delivered = map[int]uint64{}
		d.tally.open.Store(new(phaseRequests))
		result, err := underKubernetes(ctx, s, d.load(ctx), func(ctx context.Context) error { return d.run(ctx, r) })
		if result != nil {
			r.addKubernetesRun(s, result)
			logf("%d attempts were repeated, and %d writes never began", result.Retries, result.NeverBegun)
			err = errors.Join(err, result.Err())
		}
		return errors.Join(err, cluster.exitError(), ctx.Err())
	})
}

func (d *operationsDay) load(ctx context.Context) kubernetes.Config {
	k, o := d.kubernetesConfig(d.cluster), &d.operations
	k.Endpoints = append(k.Endpoints, d.fourth[0])
	k.Nodes, k.PodsPerNode, k.StandingBytes = o.nodes, (o.objects+o.nodes-1)/o.nodes, o.valueBytes
	k.Duration, k.Observer = 24*time.Hour, &d.tally
	k.Ready = func() { _ = d.cluster.awaitRest(ctx, o.quiet) } // the first phase notices a node that has ended
	return k
}

// run goes through the chosen phases, and adds their rows to the report.
func (d *operationsDay) run(ctx context.Context, r *report) error {
	defer func() { r.Operations = d.tally.rows }()
	for _, p := range operationsPhases {
		if slices.Contains(d.operations.phases, p.name) {
			if err := p.run(d, ctx); err != nil {
				return fmt.Errorf("%s: %w", p.name, err)
			}
		}
	}
	return nil
}

// row measures an operation, and then the time in which the nodes do the work that it has left.
func (d *operationsDay) row(ctx context.Context, name string, after time.Duration, operate func() error) error {
	logf("%s: begins", name)
	began := time.Now()
	idleBefore, totalBefore := machineTime()
	snapshotsBefore := d.tally.countSnapshots(d.cluster)
	err := operate()
	took := time.Since(began)
	if err == nil {
		err = pause(ctx, after)
	}
	snapshots := d.tally.countSnapshots(d.cluster) - snapshotsBefore
	idle, total := machineTime()
	d.tally.closeRow(operationsRow{Phase: name, Seconds: took.Seconds(), Snapshots: snapshots,
		IdlePercent: 100 * (idle - idleBefore) / max(total-totalBefore, 0.01)})
	return err
}

func pause(ctx context.Context, d time.Duration) error {
	bench.Sleep(ctx, d)
	return ctx.Err()
}
