package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/bench/kubernetes"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

const (
	conditionWarmup = 2 * time.Second
	// conditionDeadline bounds a request with all its attempts.
	conditionDeadline = 5 * time.Second
)

// conditionRun is one condition in a new cluster of one store.
type conditionRun struct {
	*config
	runningStore
	condition condition
	figures   conditionFigures

	disks []*localcluster.CappedDisk
	hung  *node // it has no clients; nil: none
}

// measure returns the figures of the run, or why it has failed.
func (r *conditionRun) measure(ctx context.Context) conditionFigures {
	r.figures = conditionFigures{Condition: r.condition.name, System: r.system.name}
	err := r.createCluster()
	if err == nil {
		err = errors.Join(r.startAndLoad(ctx), r.stop())
	}
	if err != nil {
		r.figures.Failure = err.Error()
	}
	return r.figures
}

func (r *conditionRun) createCluster() (err error) {
	if r.cluster, err = newCluster(); err != nil {
		return err
	}
	r.cluster.addProxy()
	r.cluster.nodeWrappers = map[int][]string{}
	return nil
}

// stop kills the nodes, because one that is slow or hung does not stop in time.
func (r *conditionRun) stop() (err error) {
	r.closeClients()
	r.cluster.Stop(syscall.SIGKILL)
	for _, disk := range r.disks {
		err = errors.Join(err, disk.Remove())
	}
	return errors.Join(err, r.cluster.stop())
}

func (r *conditionRun) startAndLoad(ctx context.Context) error {
	for _, step := range []conditionStep{r.condition.prepare, (*conditionRun).startAndConnect, r.condition.arrange} {
		if err := r.do(ctx, step); err != nil {
			return fmt.Errorf("starting: %w", err)
		}
	}
	var bystanders []*clientv3.Client
	for _, i := range r.servingNodes() {
		bystanders = append(bystanders, r.nodeClients[i])
	}
	lost, err := withBystanders(ctx, bystanders, func() error { return r.load(ctx) })
	r.figures.LostWatches += uint64(lost.Watches)
	r.figures.LostLeases = uint64(lost.Sessions + lost.Elections)
	return errors.Join(r.cluster.exitError(), err)
}

func (r *conditionRun) do(ctx context.Context, step conditionStep) error {
	if step == nil {
		return nil
	}
	return step(r, ctx)
}

// servingNodes returns the indexes of the nodes that have clients.
func (r *conditionRun) servingNodes() (indexes []int) {
	for i, n := range r.cluster.Nodes {
		if n != r.hung {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

func (r *conditionRun) kubernetesLoad() kubernetes.Config {
	k := kubernetesDefaults(r.kubernetesVersion)
	for _, i := range r.servingNodes() {
		k.Endpoints = append(k.Endpoints, r.cluster.Nodes[i].Address)
	}
	k.Nodes, k.Keep, k.Timeout = r.conditions.nodes, true, conditionDeadline
	k.Warmup, k.Duration = conditionWarmup, r.conditions.duration
	k.Compaction = kubernetes.CompactNever // Kubernetes compacts only every five minutes
	return k
}

// load runs the load of Kubernetes, and imposes the condition from when its objects are loaded until its check.
func (r *conditionRun) load(ctx context.Context) error {
	imposing, lift := context.WithCancel(ctx)
	defer lift()
	var imposer errgroup.Group
	var electionsBefore uint64
	var electionsErr error
	traffic := map[kubernetes.Phase]linkTraffic{} // at the start of each phase
	k := r.kubernetesLoad()
	k.Ready = func() {
		electionsBefore, electionsErr = r.elections(ctx)
		imposer.Go(func() error { return r.do(imposing, r.condition.impose) })
	}
	k.Progress = func(p kubernetes.Progress) {
		if _, begun := traffic[p.Phase]; !begun {
			traffic[p.Phase] = r.readTraffic()
		}
		if p.Phase == kubernetes.Checking {
			lift()
		}
	}
	result, err := kubernetes.Run(ctx, k)
	lift()
	if err := errors.Join(err, electionsErr, imposer.Wait(), ctx.Err()); err != nil {
		return err
	}
	r.figures.addLoad(result)
	r.figures.addTraffic(traffic[kubernetes.Measuring], traffic[kubernetes.Checking])
	elections, err := r.elections(ctx)
	if err != nil {
		return fmt.Errorf("counting elections: %w", err)
	}
	r.figures.Elections = elections - electionsBefore
	return nil
}

// elections returns a number that grows with each election: etcd's term, or the elections that Kiloraft's nodes have
// started. It does not ask the node that hangs.
func (r *conditionRun) elections(ctx context.Context) (count uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for _, i := range r.servingNodes() {
		n := r.cluster.Nodes[i]
		if r.system.name == etcdSystem {
			s, err := r.nodeClients[i].Status(ctx, n.Address)
			if err != nil {
				return 0, err
			}
			count = max(count, s.RaftTerm)
			continue
		}
		started, err := n.Metric("kiloraft_elections_total")
		if err != nil {
			return 0, err
		}
		count += uint64(started)
	}
	return count, nil
}

// linkTraffic is how many bytes each link has carried up to a time.
type linkTraffic struct {
	at    time.Time
	bytes []uint64
}

func (r *conditionRun) readTraffic() linkTraffic {
	t := linkTraffic{at: time.Now()}
	for _, link := range r.cluster.links() {
		t.bytes = append(t.bytes, r.cluster.proxy.Bytes(link))
	}
	return t
}
