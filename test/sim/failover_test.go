package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// failover is a fault that takes nodes away from a cluster with the timing of production.
type failover struct {
	fault           faultStep
	nodes, shards   int // 0: three, and six
	victims         int // 0: one; with two, shards have five replicas
	follower        bool
	members         bool // the nodes run as under `kiloraft etcd`
	electionTimeout time.Duration
	binary          clusterversion.Version // of the first node; 0: the newest
	// The longest pause of any call is between these.
	pauseMin, pauseMax time.Duration
}

func kill(_ *Script, v []*Node) { v[0].Crash(true, ms) }

func reject(s *Script, v []*Node) {
	s.run.cluster.net.rejects = true
	toAll(cutLink)(s, v)
}

// asSuccessor injects a fault, and asks the other nodes' leaders to transfer their user shards to its victim. Placement
// may do that, because it finds a node silent only after seconds.
func asSuccessor(fault faultStep) faultStep {
	return func(s *Script, v []*Node) {
		fault(s, v)
		s.Sleep(s.run.loop.between(0, 50*ms))
		for _, n := range v[1:] {
			for _, r := range n.node.Store().Replicas() {
				state, _ := r.State()
				if target, _ := state.Descriptor.ReplicaOn(v[0].ID); state.Descriptor.ID != shard.MetaID {
					r.Group().TransferLeader(target.ID, func(error) {})
				}
			}
		}
	}
}

// These bounds are promised in docs/operating/failover.md.
var failovers = map[string]failover{
	"LeaderKilled":         {fault: kill, pauseMax: 500 * ms},
	"FollowerKilled":       {fault: kill, follower: true, pauseMax: 500 * ms},
	"SuccessorKilled":      {fault: asSuccessor(kill), follower: true, pauseMax: 500 * ms},
	"SuccessorHung":        {fault: asSuccessor(hang), follower: true, pauseMax: 1300 * ms},
	"OneOfTwelveKilled":    {fault: kill, nodes: 12, shards: 12, pauseMax: 500 * ms},
	"TwoOfFiveKilled":      {fault: kill, nodes: 5, victims: 2, pauseMax: 500 * ms},
	"TwoOfFiveHung":        {fault: hang, nodes: 5, victims: 2, pauseMax: 1300 * ms},
	"LeaderHung":           {fault: hang, pauseMin: 800 * ms, pauseMax: 1300 * ms},
	"OnlyLeaderHung":       {fault: hang, shards: 1, pauseMax: 1300 * ms},
	"LeaderCutOff":         {fault: toAll(cutLink), pauseMax: 1300 * ms},
	"LeaderBehindFirewall": {fault: reject, pauseMax: 700 * ms},
	"ShortTimeout":         {fault: hang, shards: 1, electionTimeout: 400 * ms, pauseMax: 600 * ms},
	"LongTimeout":          {fault: hang, electionTimeout: 6 * time.Second, pauseMin: 5800 * ms, pauseMax: 6700 * ms},
	"LongTimeoutAndKill":   {fault: kill, electionTimeout: 6 * time.Second, pauseMax: 500 * ms},
	"LongTimeoutAndFollower": {fault: hang, follower: true, electionTimeout: 6 * time.Second,
		pauseMin: 5800 * ms, pauseMax: 6700 * ms},
	"LongTimeoutAndLeaderOfEtcd": {fault: hang, members: true, electionTimeout: 6 * time.Second,
		pauseMin: 5800 * ms, pauseMax: 6700 * ms},
	"LongTimeoutAndFollowerOfEtcd": {fault: hang, members: true, follower: true, electionTimeout: 6 * time.Second,
		pauseMin: 1300 * ms, pauseMax: 1800 * ms},
	"MixedCluster": {fault: kill, binary: clusterversion.Oldest, electionTimeout: 6 * time.Second, pauseMax: 500 * ms},
}

func TestFailover(t *testing.T) {
	cputest.Long(t)
	for _, name := range slices.Sorted(maps.Keys(failovers)) {
		t.Run(name, func(t *testing.T) {
			f, longest := failovers[name], map[string]time.Duration{}
			for i := range *scriptSeedsFlag {
				script := func(s *Script) { f.check(s, longest) }
				if _, err := Run(scripted{script, f.adjust}.config(t, *startFlag+i)); err != nil {
					t.Errorf("seed %d: %v", *startFlag+i, err)
				}
			}
			t.Logf("the longest pauses: %v", longest)
		})
	}
}

func (f failover) adjust(cfg *Config) {
	noLoad(cfg)
	cfg.Nodes, cfg.UserShards, cfg.Relays, cfg.AdvanceBoundBy = max(f.nodes, 3), 6, true, new(uint64)
	if f.shards != 0 {
		cfg.UserShards = f.shards
	}
	if f.members {
		cfg.Bootstrap, cfg.FoundedByList, cfg.Founders = new(true), true, cfg.Nodes
	}
	if f.binary != 0 {
		cfg.Binaries = []clusterversion.Version{f.binary, clusterversion.Newest, clusterversion.Newest}
	}
	cfg.Workload.Keys, cfg.Workload.BasicOpsOnly = min(cfg.UserShards, 6), true
	cfg.Raft = &node.RaftConfig{Workers: 1, SupportDuration: 2 * time.Second, ElectionTimeout: f.electionTimeout}
}

// check injects the fault while calls go through a surviving node and a native client. It adds their pauses to longest.
func (f failover) check(s *Script, longest map[string]time.Duration) {
	victims := max(f.victims, 1)
	v := f.arrange(s, victims)
	meter := startPauseMeter(s, v[len(v)-1])
	s.Sleep(2*time.Second + s.run.loop.between(0, 500*ms))
	clear(meter.pauses)
	for i := range victims {
		f.fault(s, v[i:])
	}
	s.Sleep(f.pauseMax + time.Second)
	meter.stop()
	worst := time.Duration(0)
	for _, kind := range slices.Sorted(maps.Keys(meter.pauses)) {
		pause := meter.pauses[kind].Round(ms)
		s.Require(pause <= f.pauseMax, "no %s has succeeded for %v", kind, pause)
		longest[kind], worst = max(longest[kind], pause), max(worst, pause)
	}
	s.Require(worst < meter.ttl*2/3, "the holder of a lease of %v has given it up", meter.ttl)
	s.Require(worst >= f.pauseMin, "the leaders were replaced after only %v", worst)
	s.run.nemesis.Stop()
}

// arrange returns the nodes when the leaders have spread, the victims first.
func (f failover) arrange(s *Script, victims int) []*Node {
	c := s.run.cluster
	c.digestsPaused, c.diskWait = true, 0
	s.untilRegistered()
	if victims > 1 {
		c.setReplicas(5)
	}
	for s.Sleep(time.Second); c.WhyNotConverged() != ""; {
		s.Sleep(500 * ms)
	}
	if f.members { // they begin with one shard, whose leader stays with that of the meta shard
		s.Split(s.middleKey())
	}
	s.Sleep(13 * time.Second)
	leader, _ := c.leaderOf(shard.MetaID)
	v := slices.DeleteFunc(slices.Clone(c.nodes), func(n *Node) bool { return n == leader })
	s.run.loop.rand.Shuffle(len(v), func(i, k int) { v[i], v[k] = v[k], v[i] })
	if f.follower && f.members {
		s.TransferLeader(c.descriptorOf(s.middleKey()).ID, v[0])
	}
	if f.follower {
		return slices.Insert(v, victims, leader)
	}
	return slices.Insert(v, 0, leader)
}

// pauseMeter repeats calls, and measures the longest time between two successes of each kind.
type pauseMeter struct {
	*Script
	probes  []*serviceProbe
	pauses  map[string]time.Duration
	ttl     time.Duration // that was granted for the shortest lease
	running int
	stopped bool
}

// startPauseMeter calls through the router of a node, as for etcd's clients, and through that of a native client.
func startPauseMeter(s *Script, n *Node) *pauseMeter {
	m, w := &pauseMeter{Script: s, pauses: map[string]time.Duration{}}, s.run.workload
	w.clientsMade++
	m.measure("", &workloadClient{workload: w, id: w.clientsMade, env: n.env, core: n.node.Router(), timeoutMax: outageMax})
	w.clients[0].retries, w.clients[0].timeoutMax = 0, outageMax
	m.measure("native ", w.clients[0])
	return m
}

func (m *pauseMeter) measure(prefix string, client *workloadClient) {
	w := m.run.workload
	p := &serviceProbe{check: &serviceCheck{Script: m.Script}, awaited: map[string]func(){}, workloadClient: client}
	m.probes = append(m.probes, p)
	p.events = p.watch(router.WatchOptions{Span: shard.UserSpan(), After: w.observed.newestRevision()}, func() {})
	p.events.onEvents = p.received
	p.doLease(shard.KindGrant, shard.LeaseRequest{TTL: time.Second}, func(l shard.Lease, _ error) { p.renewed, m.ttl = l.ID, l.TTL })
	m.Until("it has a lease", func() bool { return p.renewed != 0 })
	for _, key := range w.keys {
		m.repeat(prefix+"put", func(served func()) { p.put(key, w.value(p.id), 0, served) })
		m.repeat(prefix+"get", func(served func()) {
			p.get(key, outageMax, func(err error) {
				if err == nil {
					served()
				}
			})
		})
	}
	m.repeat(prefix+"watch event", func(served func()) {
		value := w.value(p.id)
		p.awaited[eventName(w.keys[0], value)] = served
		p.put(w.keys[0], value, 0, func() {})
	})
	m.repeat(prefix+"list", func(served func()) {
		p.allocateRevision(outageMax, func(revision shard.Revision) {
			if all := shard.UserSpan(); revision != 0 {
				p.list(shard.Command{Kind: shard.KindScan, Start: all.Start, End: all.End, Revision: revision}, served)
			}
		})
	})
	m.repeat(prefix+"keep-alive", p.renewLease)
}

// repeat makes one call after the other. It gives one up that has not succeeded within its timeout.
func (m *pauseMeter) repeat(kind string, call func(served func())) {
	last := m.run.loop.now
	var next func()
	next = func() {
		ended := false
		end := func(served bool) {
			if ended {
				return
			}
			ended = true
			m.pauses[kind] = max(m.pauses[kind], m.run.loop.now-last)
			if served {
				last = m.run.loop.now
			}
			if m.stopped {
				m.running--
				return
			}
			m.After(50*ms, next)
		}
		m.After(outageMax+ms, func() { end(false) })
		call(func() { end(true) })
	}
	m.running++
	next()
}

func (m *pauseMeter) stop() {
	m.stopped = true
	m.Until("all calls have returned", func() bool { return m.running == 0 })
	for _, p := range m.probes {
		p.events.watch.Cancel(context.Canceled)
	}
}

// With a long election timeout the meta shard's leader outlasts an outage. A lease whose deadline falls near the end of
// the outage could not be renewed, and must survive.
func TestLeaseSurvivesAPatientLeader(t *testing.T) {
	cputest.Long(t)
	f := failover{shards: 1, electionTimeout: 10 * time.Second}
	for _, outage := range []time.Duration{3500 * ms, 4800 * ms, 5200 * ms, 5800 * ms, 8 * time.Second} {
		for _, paused := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v,paused=%t", outage, paused), func(t *testing.T) {
				script := func(s *Script) { outlastOutage(s, f.arrange(s, 1), outage, paused) }
				if _, err := Run(scripted{script, f.adjust}.config(t, *startFlag)); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

func outlastOutage(s *Script, v []*Node, outage time.Duration, paused bool) {
	w := s.run.workload
	w.clientsMade++
	p := &serviceProbe{check: &serviceCheck{Script: s}, workloadClient: &workloadClient{workload: w, id: w.clientsMade,
		env: v[1].env, core: v[1].node.Router(), timeoutMax: outageMax}}
	// The TTL of a lease with a given ID is not raised.
	p.doLease(shard.KindGrant, shard.LeaseRequest{ID: 77, TTL: outageMax}, func(l shard.Lease, _ error) { p.renewed = l.ID })
	s.Until("it has a lease", func() bool { return p.renewed != 0 })
	renew := func() {
		renewed := false
		for !renewed {
			p.renewLease(func() { renewed = true })
			s.Sleep(200 * ms)
		}
	}
	renew()
	_, term := v[0].node.MetaLeader()
	if paused {
		s.Pause(v[0], outage)
	} else {
		toAll(cutLink)(s, v)
	}
	s.Sleep(outage)
	s.run.cluster.net.Heal()
	s.Sleep(1500 * ms) // the holder reconnects
	renew()
	_, after := v[1].node.MetaLeader()
	s.Require(after == term, "the meta shard has gone from term %d to %d", term, after)
}
