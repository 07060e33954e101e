package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/probe"
	"github.com/kiloraft/kiloraft/test/internal/proxy"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const (
	// faultShards gives each of five nodes a shard to lead.
	faultShards   = 6
	probeInterval = 50 * time.Millisecond
	// A node serves at the end of a fault if each call has begun and succeeded there in the last servingWindow.
	servingWindow = 6 * time.Second
)

// faultRun is one fault in a new cluster of one store.
type faultRun struct {
	*config
	fault   fault
	store   string // etcdSystem, kiloraftName or lastRelease
	cluster *cluster
	roles   []int          // the index of the node with each role
	probes  []*probe.Probe // of each node
}

func (r *faultRun) node(of role) *node { return r.cluster.Nodes[r.roles[of]] }

func (r *faultRun) measure(ctx context.Context) (_ faultFigures, err error) {
	if r.cluster, err = newCluster(); err != nil {
		return faultFigures{}, err
	}
	defer func() { err = errors.Join(err, r.stop()) }()
	for _, step := range []func(context.Context) error{r.start, r.findRoles, r.prepare, r.startProbes} {
		if err := step(ctx); err != nil {
			return faultFigures{}, err
		}
	}
	began := time.Now()
	lasting, end := context.WithTimeout(ctx, r.faults.duration)
	defer end()
	if err := r.fault.inject(lasting, r); err != nil {
		return faultFigures{}, err
	}
	<-lasting.Done()
	return r.figures(began, time.Now()), errors.Join(ctx.Err(), r.exitError())
}

// stop kills the nodes, because one that is hung or cut off does not stop in time.
func (r *faultRun) stop() error {
	for _, p := range r.probes {
		p.Stop()
	}
	for _, n := range r.cluster.Nodes {
		n.Kill()
	}
	return r.cluster.stop()
}

// start returns when the cluster is ready.
func (r *faultRun) start(ctx context.Context) error {
	c, s := r.cluster, r.kiloraftSystem(faultShards)
	switch {
	case r.store == etcdSystem:
		s = r.etcdSystem()
	case r.fault.oneShard:
		s = r.kiloraftSystem(1)
	}
	if r.fault.fiveNodes {
		c.size = 5
	}
	c.proxy = proxy.New(c.size, rand.New(rand.NewPCG(rand.Uint64(), 0)))
	if r.fault.secure {
		if err := c.makeCerts(); err != nil {
			return err
		}
	}
	if err := s.start(ctx, c, readyTimeout); err != nil {
		return fmt.Errorf("starting: %w", err)
	}
	if r.fault.fiveNodes && r.store != etcdSystem {
		if err := r.replicateToAll(ctx); err != nil {
			return fmt.Errorf("adding replicas: %w", err)
		}
	}
	if r.fault.secure {
		return c.enableUsers(ctx)
	}
	return nil
}

// replicateToAll gives every shard a voter on each node, as etcd has.
func (r *faultRun) replicateToAll(ctx context.Context) error {
	if err := r.command(ctx, r.cluster, "settings", "set", "placement.replicas", strconv.Itoa(r.cluster.size)); err != nil {
		return err
	}
	return r.cluster.waitUntil(ctx, readyTimeout, func(ctx context.Context) bool {
		var shards []struct{ Replicas []struct{ Role string } }
		list := subprocess.Command(ctx, r.kiloraft, r.cluster.commandLine("shard", "list", "-o", "json")...)
		err, voters := subprocess.Run(list).Decode(&shards), 0
		for _, s := range shards {
			for _, replica := range s.Replicas {
				if replica.Role == "voter" {
					voters++
				}
			}
		}
		return err == nil && voters == len(shards)*r.cluster.size && r.readStatus(ctx, r.cluster).balanced()
	})
}

// findRoles asks each node whether it leads.
func (r *faultRun) findRoles(ctx context.Context) error {
	rank := make([]int, r.cluster.size)
	if r.store != etcdSystem {
		for _, s := range r.readStatus(ctx, r.cluster).Members {
			rank[slices.IndexFunc(r.cluster.Nodes, func(n *node) bool { return n.Advertise == s.Address })] = s.Leaders
		}
	}
	found := -1
	for i := range rank {
		r.roles = append(r.roles, i)
	}
	err := r.cluster.waitUntil(ctx, readyTimeout, func(ctx context.Context) bool {
		found = slices.IndexFunc(r.roles, func(i int) bool { return r.leads(ctx, i) })
		return found >= 0
	})
	if err != nil {
		return fmt.Errorf("looking for the leader: %w", err)
	}
	rank[found] = slices.Max(rank) + 1
	slices.SortFunc(r.roles, func(a, b int) int { return rank[b] - rank[a] })
	return nil
}

func (r *faultRun) leads(ctx context.Context, i int) bool {
	root, err := r.cluster.connect(i, "root", rootPassword)
	if err != nil {
		return false
	}
	defer root.Close()
	return leads(ctx, root)
}

func (r *faultRun) prepare(ctx context.Context) error {
	if r.fault.prepare == nil {
		return nil
	}
	return r.fault.prepare(ctx, r)
}

// startProbes returns when every node that runs has served each call.
func (r *faultRun) startProbes(ctx context.Context) error {
	for i := range r.cluster.Nodes {
		client, err := r.cluster.connect(i, usersName, usersPassword)
		if err != nil {
			return err
		}
		r.probes = append(r.probes, probe.Start(client, probe.Prefixes(faultShards), probeInterval))
	}
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	started := time.Now()
	for i, n := range r.cluster.Nodes {
		if !n.Running() {
			continue
		}
		if err := r.probes[i].Await(ctx, started); err != nil {
			return fmt.Errorf("before the fault node %d serves %w", i+1, err)
		}
	}
	return nil
}

func (r *faultRun) mustServe(i int) bool {
	return !slices.Contains(r.fault.excused, role(slices.Index(r.roles, i)))
}

// exitError returns an error if a node has ended that must serve.
func (r *faultRun) exitError() error {
	for i, n := range r.cluster.Nodes {
		if r.mustServe(i) && !n.Running() {
			return n.ExitError()
		}
	}
	return nil
}

func (r *faultRun) figures(began, ended time.Time) faultFigures {
	f := faultFigures{Fault: r.fault.name, Store: r.store, Nodes: r.cluster.size, BestSeconds: ended.Sub(began).Seconds()}
	for i, p := range r.probes {
		missing := p.Missing(ended.Add(-servingWindow))
		if missing == nil {
			f.Serving++
		}
		if !r.mustServe(i) {
			continue
		}
		if missing != nil {
			logf("%-10s  %s: at the end node %d serves %.200v", r.store, r.fault.name, i+1, missing)
		}
		outages := p.Outages(began, ended)
		for call, outage := range outages {
			f.Seconds[call] = max(f.Seconds[call], outage.Seconds())
		}
		f.BestSeconds = min(f.BestSeconds, outages[probe.Put].Seconds())
	}
	return f
}
