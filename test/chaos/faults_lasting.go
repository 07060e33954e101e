package main

// The other faults overlap, so nothing says who must serve during them. These come afterwards, one at a time, each to a
// healthy cluster. Each leaves a connected majority to every shard, and lasts until the nodes have shown that they serve.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/internal/probe"
	"github.com/kiloraft/kiloraft/test/internal/proxy"
)

const (
	// serveAfter is the time from which on calls count. Until then a leader may serve by promises from before the fault.
	serveAfter = 3 * time.Second
	// serveTimeout is no measure of speed: the machine may be busy.
	serveTimeout = 45 * time.Second
	// Probes and clients must not overload a small machine, where a handshake through a relay would then time out. The end of
	// a lease asks every shard, and the proxies share a process with the clients.
	probeInterval, lastingThink = time.Second, 300 * time.Millisecond
	// A run has one lasting fault, and another for each lastingEvery of its duration.
	lastingEvery = 15 * time.Second
)

// lastingFaults come in this order, so that a short run has the first ones.
var lastingFaults = []fault{
	{kind: "cut-link", inject: lasting(cutLink)},
	{kind: "cut-off", inject: lasting(cutOff)},
	{kind: "hung", inject: lasting(hang)},
	{kind: "cut-one-way", inject: lasting(cutLinkOneWay)},
	{kind: "dead", inject: lasting(stayDead)},
}

// harm is a lasting fault that was injected.
type harm struct {
	what    string
	excused *node                       // need not serve; nil: all must
	check   func(context.Context) error // of that node; may be nil
	heal    func() error
}

// injectLasting injects lasting faults. The cluster is healthy before and after each.
func (nem *nemesis) injectLasting(cfg config) error {
	faults, rnd := nem.available(lastingFaults), rand.New(rand.NewPCG(cfg.seed, 8))
	for i := 0; len(faults) > 0 && i <= int(cfg.duration/lastingEvery); i++ {
		nem.inject(plan{fault: &faults[i%len(faults)], seed: rnd.Uint64()})()
		if err := nem.awaitHealthy(nem.ctx, healTimeout); err != nil {
			return err
		}
	}
	return nil
}

// lasting returns a fault that is healed only after the service was checked. inject gets the leader of the meta shard,
// which every node needs, and another node.
func lasting(inject func(nem *nemesis, leader, other *node, rnd *rand.Rand) (harm, error)) injector {
	return func(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
		leader, err := nem.metaLeader()
		if err != nil {
			return "", nil, err
		}
		other := nem.Nodes[(leader.number+rnd.IntN(len(nem.Nodes)-1))%len(nem.Nodes)]
		h, err := inject(nem, leader, other, rnd)
		return h.what, func() error {
			if err := nem.checkService(h); err != nil && nem.ctx.Err() == nil {
				nem.failures.fail("%s, and after %v %v", h.what, serveTimeout, err)
			}
			return h.heal()
		}, err
	}
}

func (nem *nemesis) metaLeader() (leader *node, err error) {
	err = until(nem.ctx, func() error {
		shards, err := nem.shards(nem.ctx, operatorTimeout)
		members, membersErr := nem.members(nem.ctx, operatorTimeout)
		for _, n := range nem.Nodes {
			id := currentMember(members, n.Advertise)
			leads := func(s localcluster.Shard) bool { return s.ID == uint64(shard.MetaID) && s.Leader == id }
			if id != 0 && slices.ContainsFunc(shards, leads) {
				leader = n
				return nil
			}
		}
		return errors.Join(errors.New("the meta shard's leader is unknown"), err, membersErr)
	})
	return leader, err
}

// checkService waits until every node that must serve has completed each call of package probe. The probes begin with
// the fault, so that their watches are open while it takes effect.
func (nem *nemesis) checkService(h harm) (err error) {
	ctx, cancel := context.WithTimeout(nem.ctx, serveTimeout)
	defer cancel()
	began, probes := time.Now(), make([]*probe.Probe, len(nem.Nodes))
	for i, n := range nem.Nodes {
		if n == h.excused {
			continue
		}
		client, err := openEtcdClient(nem.cluster, n.Advertise)
		if err != nil {
			return err
		}
		probes[i] = probe.Start(client, probe.Prefixes(keyRanges), probeInterval)
		defer probes[i].Stop()
	}
	for i, p := range probes {
		if p == nil {
			continue
		}
		if missing := p.Await(ctx, began.Add(serveAfter)); missing != nil {
			err = errors.Join(err, fmt.Errorf("node %d has served %w", i+1, missing))
		}
	}
	nem.logf("%-10s the longest time without a %s", "", longestOutages(probes, began))
	if err == nil && h.check != nil {
		return h.check(ctx)
	}
	return err
}

// longestOutages describes the worst node for each call. An expiry takes its time to live at least.
func longestOutages(probes []*probe.Probe, began time.Time) string {
	var texts []string
	for call := range probe.Calls {
		var longest time.Duration
		for _, p := range probes {
			if p != nil {
				longest = max(longest, p.Outages(began, time.Now())[call])
			}
		}
		texts = append(texts, fmt.Sprintf("%v: %.1f s", call, longest.Seconds()))
	}
	return strings.Join(texts, ", ")
}

// cut drops the packets on links, or holds back their data.
func (nem *nemesis) cut(links []proxy.Link, what string, rnd *rand.Rand) (harm, error) {
	if rnd.IntN(2) == 0 || !nem.namespaced {
		return harm{what: what, heal: nem.proxy.Block(links)}, nil
	}
	heal := func() error { return forEach(links, nem.netns.removeBlackhole) }
	return harm{what: what + ", packets are dropped", heal: heal}, forEach(links, nem.netns.blackhole)
}

func cutLink(nem *nemesis, leader, other *node, rnd *rand.Rand) (harm, error) {
	what := fmt.Sprintf("node %d, which leads the meta shard, loses its link to node %d", leader.number, other.number)
	return nem.cut(proxy.Between([]int{leader.number}, []int{other.number}), what, rnd)
}

func cutLinkOneWay(nem *nemesis, leader, other *node, rnd *rand.Rand) (harm, error) {
	link := proxy.Between([]int{leader.number}, []int{other.number})[rnd.IntN(2)]
	return nem.cut([]proxy.Link{link}, fmt.Sprintf("node %d cannot send to node %d", link[0], link[1]), rnd)
}

// victim returns either node, and its name.
func victim(leader, other *node, rnd *rand.Rand) (*node, string) {
	if rnd.IntN(2) == 0 {
		return leader, fmt.Sprintf("node %d, which leads the meta shard,", leader.number)
	}
	return other, fmt.Sprintf("node %d", other.number)
}

// cutOff cuts all links of a node to the others. Clients still reach it.
func cutOff(nem *nemesis, leader, other *node, rnd *rand.Rand) (harm, error) {
	n, name := victim(leader, other, rnd)
	var links []proxy.Link
	for _, peer := range nem.Nodes {
		if peer != n {
			links = append(links, proxy.Between([]int{n.number}, []int{peer.number})...)
		}
	}
	client, err := attach(nem.ctx, nem.cluster, n)
	if err != nil {
		return harm{}, fmt.Errorf("node %d, before it is cut off: %w", n.number, err)
	}
	h, err := nem.cut(links, name+" is cut off from the others", rnd)
	h.excused, h.check = n, client.awaitDismissal
	return h, err
}

func hang(_ *nemesis, leader, other *node, rnd *rand.Rand) (harm, error) {
	n, name := victim(leader, other, rnd)
	n.signal(syscall.SIGSTOP)
	return harm{what: name + " gets SIGSTOP", excused: n, heal: func() error {
		n.signal(syscall.SIGCONT)
		return nil
	}}, nil
}

func stayDead(nem *nemesis, leader, other *node, rnd *rand.Rand) (harm, error) {
	n, name := victim(leader, other, rnd)
	nem.stop(n, syscall.SIGKILL)
	return harm{what: name + " gets SIGKILL", excused: n, heal: func() error { return nem.start(n) }}, nil
}
