package sim

import (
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

// thinLinkCase narrows the links of some of three nodes, while writers keep all shards busy (package linkprobe).
type thinLinkCase struct {
	narrowed int                    // nodes
	absent   bool                   // the first node is down until its link is narrowed
	binary   clusterversion.Version // of one node; 0: the newest
	found    bool                   // the first node is found slow, and loses its leaders
}

var thinLinkCases = map[string]thinLinkCase{
	"OneNode":      {narrowed: 1, found: true},
	"AllNodes":     {narrowed: 3},
	"CatchUp":      {narrowed: 1, absent: true},
	"MixedCluster": {narrowed: 1, binary: clusterversion.Oldest, found: true},
}

const (
	// thinLinkLasts is about twice the time that it takes to find a thin link.
	thinLinkLasts = 20 * time.Second
	// A shard has thinLinkWriters, which pause for thinLinkPause after each put.
	thinLinkWriters, thinLinkPause = 4, 400 * ms
)

func TestThinLink(t *testing.T) {
	cputest.Long(t)
	for _, name := range slices.Sorted(maps.Keys(thinLinkCases)) {
		t.Run(name, func(t *testing.T) {
			x := thinLinkCases[name]
			for i := range *scriptSeedsFlag {
				if _, err := Run(scripted{x.check, x.adjust}.config(t, *startFlag+i)); err != nil {
					t.Errorf("seed %d: %v", *startFlag+i, err)
				}
			}
		})
	}
}

func (x thinLinkCase) adjust(cfg *Config) {
	layout{nodes: 3, shards: 3}.adjust(cfg)
	cfg.CPU, cfg.Raft.LogBytesMax = CPU{}, 0 // the leaders stay spread, and nobody needs a snapshot
	cfg.Workload.Keys, cfg.Workload.ValueBytes, cfg.Workload.BasicOpsOnly = 3*thinLinkWriters, 1<<10, true
	if x.binary != 0 {
		cfg.Binaries = []clusterversion.Version{x.binary, clusterversion.Newest, clusterversion.Newest}
	}
}

func (x thinLinkCase) check(s *Script) {
	c := s.run.cluster
	c.digestsPaused, c.diskWait = true, 0
	v := layout{replicas: replicationFactor, metaLeader: int(s.run.cfg.Seed % 3)}.arrange(s)
	stop := keepWriting(s)
	const healthy = 6 * time.Second
	before := v[0].peers.Stats().BytesReceived
	s.Sleep(healthy)
	needed := int(v[0].peers.Stats().BytesReceived-before) / int(healthy/time.Second)
	if x.absent {
		v[0].Crash(true, ms)
		s.Sleep(4 * time.Second)
		v[0].Start()
		s.Until("it serves", v[0].Serving)
	}
	for _, n := range v[:x.narrowed] {
		c.net.narrow(n.Name, needed/5)
	}
	if x.found {
		requireLeadersLeave(s, v)
	} else {
		requireQueuesWithoutBlame(s, v)
	}
	c.net.Heal()
	stop()
	s.run.nemesis.Stop()
}

// keepWriting lets a native client put each key again and again.
func keepWriting(s *Script) (stop func()) {
	w, stopped, running := s.run.workload, false, 0
	p := w.clients[0]
	p.retries, p.timeoutMax = 0, outageMax
	for _, key := range w.keys {
		var next func()
		next = func() {
			if stopped {
				running--
				return
			}
			value := w.value(p.id)
			o := p.begin(&Op{Kind: shard.KindPut, Value: value}, key)
			put := shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(value)}
			again := func() { s.After(thinLinkPause, next) }
			p.do(put, router.Options{Timeout: outageMax}, 0, p.onWriteResult(o, again))
		}
		running++
		s.After(s.run.loop.between(0, thinLinkPause), next)
	}
	return func() {
		stopped = true
		s.Until("all puts have returned", func() bool { return running == 0 })
	}
}

// thinPeers returns the nodes whose links a node finds thin.
func thinPeers(n *Node) (thin []shard.NodeID) {
	for _, peer := range n.node.Report(node.ReportQuery{}).GetSlowPeers() {
		if peer.ThinLink {
			thin = append(thin, shard.NodeID(peer.Node))
		}
	}
	return thin
}

// requireLeadersLeave checks that the first node, and no other, is found to have a thin link, and loses its leaders.
func requireLeadersLeave(s *Script, v []*Node) {
	c := s.run.cluster
	leads := func(d shard.Descriptor) bool {
		leader, _ := c.leaderOf(d.ID)
		return leader == nil || leader == v[0]
	}
	s.Require(slices.ContainsFunc(c.shards(), leads), "%s has no leader to lose", v[0].Name)
	s.Sleep(thinLinkLasts)
	found := slices.Compact(slices.Concat(thinPeers(v[0]), thinPeers(v[1]), thinPeers(v[2])))
	s.Require(slices.Equal(found, []shard.NodeID{v[0].ID}), "%s has a thin link, and %v are found", v[0].Name, found)
	s.Require(!slices.ContainsFunc(c.shards(), leads), "%s still leads behind its thin link", v[0].Name)
}

// requireQueuesWithoutBlame checks that no node is found slow, although messages queue up for long enough.
func requireQueuesWithoutBlame(s *Script, v []*Node) {
	longest := 0
	for _, samples := range countLongQueues(s, v) { //order-free: a maximum
		longest = max(longest, samples)
	}
	s.Require(longest >= int(thinLinkLasts/probeInterval)/2, "no queue was long in more than %d samples", longest)
	requireNoBlame(s, v)
}

// countLongQueues returns for each link how often a message has waited in its queue for a whole probeInterval.
func countLongQueues(s *Script, v []*Node) map[link]int {
	long, queued := map[link]int{}, map[link]uint64{}
	for range thinLinkLasts / probeInterval {
		for _, source := range v {
			for _, target := range v {
				l, traffic := link{source.Name, target.Name}, source.peers.TrafficTo(target.ID)
				if traffic.Dequeued < queued[l] {
					long[l]++
				}
				queued[l] = traffic.Queued
			}
		}
		s.Sleep(probeInterval)
	}
	return long
}
