package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/server/node"
	"github.com/kiloraft/kiloraft/shard"
)

// In these scenarios a fault stays while the service is checked. Each node that must serve is asked through its own router, as for
// a client of etcd. It puts a key of each shard, lists all keys, gets the events of all shards, and ends leases.
const (
	// outageMax bounds the time between two successes of each call on each of these nodes.
	outageMax = 5 * time.Second
	// faultLasts is longer than every backoff, and than the wait before a direct path is taken again.
	faultLasts    = 16 * time.Second
	probeInterval = 400 * time.Millisecond
)

// lastingFault begins a fault, and returns the nodes that need not serve. leader leads the meta shard, and a and b do not.
type lastingFault func(s *Script, leader, a, b *Node) (excused []*Node)

var availabilityScenarios = addScripts(map[string]scripted{
	"CutLinkOfTheMetaLeader":  lasting(func(s *Script, leader, a, _ *Node) []*Node { return cutLink(s, leader, a) }),
	"CutLinkOfTwoFollowers":   lasting(func(s *Script, _, a, b *Node) []*Node { return cutLink(s, a, b) }),
	"OneWayToTheMetaLeader":   lasting(func(s *Script, leader, a, _ *Node) []*Node { return blockLink(s, a, leader) }),
	"OneWayFromTheMetaLeader": lasting(func(s *Script, leader, a, _ *Node) []*Node { return blockLink(s, leader, a) }),
	"DeadMetaLeader":          lasting(func(_ *Script, leader, _, _ *Node) []*Node { return crashSilently(leader) }),
	"DeadFollower":            lasting(func(_ *Script, _, a, _ *Node) []*Node { return crashSilently(a) }),
	"HungMetaLeader": lasting(func(s *Script, leader, _, _ *Node) []*Node {
		s.Pause(leader, faultLasts)
		return []*Node{leader}
	}),
	"MetaLeaderCutOff": lasting(func(s *Script, leader, a, b *Node) []*Node {
		cutLink(s, leader, a)
		cutLink(s, leader, b)
		return []*Node{leader}
	}),
	"StutteringMetaLeader": lasting(func(s *Script, leader, _, _ *Node) []*Node {
		s.run.nemesis.stutter(leader, faultLasts)
		return []*Node{leader}
	}),
})

func TestServiceWhileAFaultLasts(t *testing.T) { runScripts(t, availabilityScenarios) }

func blockLink(s *Script, source, target *Node) []*Node {
	s.run.cluster.net.Block(source.Name, target.Name)
	return nil
}

func cutLink(s *Script, a, b *Node) []*Node { return append(blockLink(s, a, b), blockLink(s, b, a)...) }

func crashSilently(n *Node) []*Node {
	n.Crash(false, faultLasts)
	return []*Node{n}
}

func lasting(fault lastingFault) scripted {
	return scripted{script: func(s *Script) { checkService(s, fault) }, adjust: func(cfg *Config) {
		noLoad(cfg)
		cfg.Workload.Keys, cfg.Relays = 6, true
		cfg.Raft = &node.RaftConfig{Workers: 1, SupportDuration: 2 * time.Second} // the timeouts of production
	}}
}

func checkService(s *Script, fault lastingFault) {
	s.Sleep(5 * time.Second)
	s.Until("the meta shard has a leader", func() bool { return s.Leader(shard.MetaID) != nil })
	leader := s.Leader(shard.MetaID)
	a := s.otherNode(leader)
	b := s.otherNode(leader, a)
	for i, n := range []*Node{leader, a, b} { // every link is needed
		s.TransferLeader(s.run.cluster.descriptors[i+1].ID, n)
	}
	s.Sleep(s.run.loop.between(time.Second, 2*time.Second))
	excused := fault(s, leader, a, b)
	var probes []*serviceProbe
	for _, n := range s.run.cluster.nodes {
		if !slices.Contains(excused, n) {
			probes = append(probes, newServiceProbe(s, n))
		}
	}
	for end := s.run.loop.now + faultLasts; s.run.loop.now < end; s.Sleep(probeInterval) {
		for _, p := range probes {
			p.call()
			for _, call := range slices.Sorted(maps.Keys(p.servedAt)) {
				outage := s.run.loop.now - p.servedAt[call]
				s.Require(outage <= outageMax, "%s has served no %s for %v", p.env.name, call, outage)
			}
		}
	}
	for _, p := range probes {
		p.events.watch.Cancel(context.Canceled)
	}
	s.run.nemesis.Stop()
	s.Until("all calls have returned", func() bool {
		return !slices.ContainsFunc(probes, func(p *serviceProbe) bool { return p.running > 0 })
	})
}

// serviceProbe calls one node, and notes when each call has last succeeded.
type serviceProbe struct {
	*workloadClient
	servedAt map[string]time.Duration
	events   *watcher
	written  shard.Revision // by the last put
	awaited  shard.Revision // of the watch; 0: nothing
}

func newServiceProbe(s *Script, n *Node) *serviceProbe {
	w := s.run.workload
	w.clientsMade++
	client := &workloadClient{workload: w, id: w.clientsMade, env: n.env, core: n.node.Router(), timeoutMax: outageMax}
	return &serviceProbe{workloadClient: client, servedAt: make(map[string]time.Duration),
		events: client.watch(router.WatchOptions{Span: shard.UserSpan()}, func() {})}
}

// expect returns the function that records the success of a call.
func (p *serviceProbe) expect(call string) (served func()) {
	served = func() { p.servedAt[call] = p.workload.cluster.loop.now }
	if _, known := p.servedAt[call]; !known {
		served()
	}
	return served
}

// call makes each call once, and waits for none.
func (p *serviceProbe) call() {
	for i := 1; i < len(p.workload.keys); i += 2 {
		p.put(i, 0, p.expect(fmt.Sprint("put of key ", i)))
	}
	listed := p.expect("list")
	p.allocateRevision(outageMax, func(revision shard.Revision) {
		if all := shard.UserSpan(); revision != 0 {
			p.list(shard.Command{Kind: shard.KindScan, Start: all.Start, End: all.End, Revision: revision}, listed)
		}
	})
	if delivered := p.expect("watch event"); p.awaited != 0 && p.events.closed >= p.awaited {
		delivered()
		p.awaited = 0
	}
	if p.awaited == 0 {
		p.awaited, p.written = p.written, 0
	}
	p.endLease(p.expect("end of a lease"))
}

func (p *serviceProbe) put(key int, lease shard.LeaseID, served func()) {
	value := p.workload.value(p.id)
	put := shard.Command{Kind: shard.KindPut, Key: p.workload.keys[key], Value: []byte(value), Lease: lease}
	o := p.begin(&Op{Kind: shard.KindPut, Value: value}, put.Key)
	p.do(put, router.Options{Timeout: outageMax}, 0, p.onWriteResult(o, func() {
		if o.Revision != 0 {
			p.written = o.Revision
			served()
		}
	}))
}

func (p *serviceProbe) list(scan shard.Command, served func()) {
	p.scanAtRevision(scan, outageMax, func(page shard.Result, err error) {
		switch {
		case err != nil:
		case page.Resume == nil:
			served()
		default:
			scan.Start = page.Resume
			p.list(scan, served)
		}
	})
}

// endLease grants a lease, puts a key with it, and revokes it.
func (p *serviceProbe) endLease(served func()) {
	p.doLease(shard.KindGrant, shard.LeaseRequest{TTL: shard.LeaseTTLMin}, func(lease shard.Lease, err error) {
		if err != nil {
			return
		}
		p.put(0, lease.ID, func() {
			p.workload.cluster.checker.writes.leases.revokes[lease.ID]++
			p.doLease(shard.KindRevoke, shard.LeaseRequest{ID: lease.ID}, func(_ shard.Lease, err error) {
				if err == nil {
					served()
				}
			})
		})
	})
}
