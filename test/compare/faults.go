package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/internal/proxy"
)

// fault is a row of the part faults.
type fault struct {
	name, text string // for -faults, and for the table
	// excused are the nodes that need not serve.
	excused []role
	// prepare runs before the probes start, with no other cluster on the machine. It may be nil.
	prepare func(context.Context, *faultRun) error
	// inject begins the fault, which lasts until ctx ends. It may return earlier.
	inject func(context.Context, *faultRun) error

	fiveNodes, oneShard bool
	secure              bool // with TLS and users
}

// role names a node by what it did before the fault.
type role int

const (
	leader   role = iota // of etcd, or of Kiloraft's meta shard
	follower             // in Kiloraft, that of the other nodes which leads the most shards
	otherFollower
)

const (
	lossPercent = 20
	// A slow node is stopped for slowPause, and then runs for slowRun. The pause is shorter than an election's timeout.
	slowPause, slowRun = 450 * time.Millisecond, 50 * time.Millisecond
)

// missedKeys are written while the node that catches up is down.
var missedKeys = rangeFill{keys: 64 << 10, stride: 1, valueBytes: 4 << 10}

var allFaults = []fault{
	{name: "leader-link", text: "link cut: leader and follower", inject: cutLinks(leader, follower)},
	{name: "one-shard", text: "the same with one shard", inject: cutLinks(leader, follower), oneShard: true},
	{name: "secure", text: "the same with TLS and users", inject: cutLinks(leader, follower), secure: true},
	{name: "follower-link", text: "link cut: two followers", inject: cutLinks(follower, otherFollower)},
	{name: "one-way", text: "link cut one way: leader to follower", inject: cutOneWay},
	{name: "lossy", text: fmt.Sprintf("link loses %d %%: leader and follower", lossPercent), inject: loseData},
	{name: "stutter", text: "all links fail three times for 1.2 s", inject: stutter},
	{name: "cut-off", text: "leader cut off", inject: cutLinks(leader, follower, otherFollower), excused: []role{leader}},
	{name: "dead-leader", text: "leader dead", inject: killExcused, excused: []role{leader}},
	{name: "dead-follower", text: "follower dead", inject: killExcused, excused: []role{follower}},
	{name: "hung", text: "leader hung", inject: hangLeader, excused: []role{leader}},
	{name: "slow", text: "leader slow", inject: slowLeader, excused: []role{leader}},
	{name: "catch-up", text: "follower catches up on 256 MiB", prepare: leaveBehind, inject: restartFollower,
		excused: []role{follower}},
	{name: "five", text: "five nodes: leader and follower dead", inject: killExcused, excused: []role{leader, follower},
		fiveNodes: true},
}

func faultNames() string {
	var names []string
	for _, f := range allFaults {
		names = append(names, f.name)
	}
	return strings.Join(names, ",")
}

func chooseFaults(names string) (chosen []fault, err error) {
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(allFaults, func(f fault) bool { return f.name == name })
		if i < 0 {
			return nil, fmt.Errorf("%q is not one of %s", name, faultNames())
		}
		chosen = append(chosen, allFaults[i])
	}
	return chosen, nil
}

// links returns the links of one node to others, each followed by the opposite one.
func (r *faultRun) links(one role, others ...role) (links []proxy.Link) {
	for _, other := range others {
		links = append(links, proxy.Between([]int{r.roles[one] + 1}, []int{r.roles[other] + 1})...)
	}
	return links
}

func cutLinks(one role, others ...role) func(context.Context, *faultRun) error {
	return func(_ context.Context, r *faultRun) error {
		r.cluster.proxy.Block(r.links(one, others...))
		return nil
	}
}

func cutOneWay(_ context.Context, r *faultRun) error {
	r.cluster.proxy.Block(r.links(leader, follower)[:1])
	return nil
}

func loseData(_ context.Context, r *faultRun) error {
	r.cluster.proxy.Lose(r.links(leader, follower), lossPercent/100.0)
	return nil
}

func stutter(ctx context.Context, r *faultRun) (err error) {
	for range 3 {
		heal := r.cluster.proxy.Block(append(r.links(leader, follower, otherFollower), r.links(follower, otherFollower)...))
		bench.Sleep(ctx, 1200*time.Millisecond)
		err = errors.Join(err, heal())
		bench.Sleep(ctx, 2*time.Second)
	}
	return err
}

func killExcused(_ context.Context, r *faultRun) error {
	for _, excused := range r.fault.excused {
		r.node(excused).Kill()
	}
	return nil
}

func hangLeader(_ context.Context, r *faultRun) error {
	return r.node(leader).Process().Signal(syscall.SIGSTOP)
}

func slowLeader(ctx context.Context, r *faultRun) (err error) {
	for err == nil && ctx.Err() == nil {
		err = r.node(leader).Process().Signal(syscall.SIGSTOP)
		bench.Sleep(ctx, slowPause)
		err = errors.Join(err, r.node(leader).Process().Signal(syscall.SIGCONT))
		bench.Sleep(ctx, slowRun)
	}
	return err
}

// leaveBehind kills the follower, and writes what it is to catch up on.
func leaveBehind(ctx context.Context, r *faultRun) error {
	r.node(follower).Kill()
	api, err := dialEtcdAPI(&cluster{Cluster: localcluster.Cluster[*node]{Nodes: []*node{r.node(leader), r.node(otherFollower)}}})
	if err != nil {
		return err
	}
	defer api.close()
	return api.fill(ctx, missedKeys)
}

func restartFollower(_ context.Context, r *faultRun) error {
	return r.cluster.restart(r.roles[follower])
}
