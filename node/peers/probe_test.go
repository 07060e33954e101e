package peers

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/network/linkprobe"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/placement/driver"
	"github.com/kiloraft/kiloraft/shard"
)

// probedNodes are three probers. Each node handles what it was sent when it next runs. Node 3 runs
// for a part of each second only.
type probedNodes struct {
	now     time.Duration
	probers [4]*Prober
	mail    [4][]probeMail
}

type probeMail struct {
	source   shard.NodeID
	datagram []byte
}

// unobserved is a ProbeObserver without metrics.
type unobserved struct{}

func (unobserved) ProbeSent(shard.NodeID, bool)              {}
func (unobserved) ProbeAnswered(shard.NodeID, time.Duration) {}

func newProbedNodes() *probedNodes {
	c := &probedNodes{now: time.Hour}
	for id := shard.NodeID(1); id <= 3; id++ {
		c.probers[id] = NewProber(ProberConfig{
			Now: func() time.Duration { return c.now },
			Send: func(target shard.NodeID, datagram []byte) bool {
				c.mail[target] = append(c.mail[target], probeMail{id, slices.Clone(datagram)})
				return true
			},
			TrafficTo: func(shard.NodeID) linkprobe.Traffic { return linkprobe.Traffic{} },
			Observer:  unobserved{},
		})
	}
	return c
}

// run lets some time pass. stopped reports whether node 3 is stopped.
func (c *probedNodes) run(d time.Duration, stopped func() bool) {
	const step = 10 * time.Millisecond
	var due [4]time.Duration
	for end := c.now + d; c.now < end; c.now += step {
		for id := shard.NodeID(1); id <= 3; id++ {
			if id == 3 && stopped() {
				continue
			}
			mail := c.mail[id]
			c.mail[id] = nil
			for _, m := range mail {
				c.probers[id].Receive(m.source, m.datagram)
			}
			if c.now >= due[id] {
				due[id] = c.now + placement.ProbeInterval
				c.probers[id].Probe(slices.DeleteFunc([]shard.NodeID{1, 2, 3}, func(o shard.NodeID) bool { return o == id }))
			}
		}
	}
}

// found returns the nodes that a node finds slow.
func (c *probedNodes) found(id shard.NodeID) (slow []uint64) {
	for _, peer := range c.probers[id].SlowPeers() {
		slow = append(slow, peer.Node)
	}
	return slow
}

// TestProber: a node that is stopped for 0.9 s of each 1.1 s is found slow by the others. It finds
// nobody slow itself, although all answers have waited for it.
func TestProber(t *testing.T) {
	c := newProbedNodes()
	c.run(time.Minute, func() bool { return false })
	if a, b, d := c.found(1), c.found(2), c.found(3); a != nil || b != nil || d != nil {
		t.Errorf("without a cause %v, %v, %v are slow", a, b, d)
	}
	c.run(30*time.Second, func() bool { return c.now%(1100*time.Millisecond) < 900*time.Millisecond })
	if a, b, d := c.found(1), c.found(2), c.found(3); !slices.Equal(a, []uint64{3}) || !slices.Equal(b, []uint64{3}) || d != nil {
		t.Errorf("after half a minute %v, %v, %v are slow", a, b, d)
	}
	c.run(2*time.Minute, func() bool { return false })
	if a, b, d := c.found(1), c.found(2), c.found(3); a != nil || b != nil || d != nil {
		t.Errorf("after two minutes without a cause %v, %v, %v are slow", a, b, d)
	}
	// A node that is away for long and returns is not slow.
	away := c.now + 20*time.Second
	c.run(time.Minute, func() bool { return c.now < away })
	if a, b := c.found(1), c.found(2); a != nil || b != nil {
		t.Errorf("after a silence %v, %v are slow", a, b)
	}
}

// queues stands for a transport. Each sample offers 100 bytes to each node, and sends what its link carries.
type queues struct {
	traffic  [4]linkprobe.Traffic
	capacity [4]uint64
}

func (q *queues) TrafficTo(node shard.NodeID) linkprobe.Traffic {
	t := &q.traffic[node]
	t.Queued += 100
	t.Dequeued = min(t.Dequeued+q.capacity[node], t.Queued)
	return *t
}

func TestProberFindsThinLink(t *testing.T) {
	c, q := newProbedNodes(), &queues{capacity: [4]uint64{2: 1000, 3: 1000}}
	c.probers[1].cfg.TrafficTo = q.TrafficTo
	c.run(10*time.Second, func() bool { return false })
	probesWait := func() bool { return c.now%placement.ProbeInterval < 100*time.Millisecond }
	q.capacity[3] = 50
	c.run(15*time.Second, probesWait)
	if slow := c.probers[1].SlowPeers(); len(slow) != 1 || slow[0].Node != 3 || !slow[0].ThinLink {
		t.Errorf("the slow peers are %v", slow)
	}
	q.capacity[3] = 1000
	if c.run(90*time.Second, func() bool { return false }); c.found(1) != nil {
		t.Errorf("%v are still slow", c.found(1))
	}
}

// TestProberIgnoresFalseAnswers receives malformed datagrams, and answers to probes that were never
// sent.
func TestProberIgnoresFalseAnswers(t *testing.T) {
	c := newProbedNodes()
	c.run(time.Second, func() bool { return false })
	before := len(c.probers[1].peers[2].answers)
	for _, datagram := range [][]byte{{linkprobe.KindProbe}, {linkprobe.KindAnswer, 0, 0},
		c.probers[2].datagram(linkprobe.KindAnswer, 0), c.probers[2].datagram(linkprobe.KindAnswer, 200)} {
		c.probers[1].Receive(2, datagram)
		if got := len(c.probers[1].peers[2].answers); got != before {
			t.Errorf("%v counts as an answer", datagram)
		}
	}
}

// TestProberFindsSlowDisk: a disk is slow if its syncs take long, and far longer than those of others.
func TestProberFindsSlowDisk(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct {
		others, third time.Duration
		want          []uint64
	}{{ms, 100 * ms, []uint64{3}}, {ms, 20 * ms, nil}, {80 * ms, 100 * ms, nil}} {
		c := newProbedNodes()
		for i, sync := range []time.Duration{tc.others, tc.others, tc.third} {
			c.probers[i+1].Synced(10, 10*sync)
		}
		c.run(10*time.Second, func() bool { return false })
		if a, b, d := c.found(1), c.found(2), c.found(3); !slices.Equal(a, tc.want) || !slices.Equal(b, tc.want) || d != nil {
			t.Errorf("with syncs of %v and %v, %v, %v, %v are slow", tc.others, tc.third, a, b, d)
		}
	}
}

// TestProberFindsVerySlowDisk: between most probes no sync ends. One such sync alone does not make a disk slow.
func TestProberFindsVerySlowDisk(t *testing.T) {
	const sync = 5 * time.Second
	for syncs, want := range map[uint64][]uint64{1: nil, 4: {3}} {
		c := newProbedNodes()
		for passed := time.Duration(0); passed < 5*sync; passed += placement.ProbeInterval {
			ended := min(uint64(passed/sync), syncs)
			c.probers[3].Synced(ended, time.Duration(ended)*sync)
			c.run(placement.ProbeInterval, func() bool { return false })
		}
		if got := c.found(1); !slices.Equal(got, want) {
			t.Errorf("after %d syncs of %v, %v are slow", syncs, sync, got)
		}
	}
}

func TestSyncTimeOfAQuorum(t *testing.T) {
	const fast, slow = time.Millisecond, 250 * time.Millisecond
	for name, c := range map[string]struct {
		syncs     [3]time.Duration
		thirdDown bool
		want      time.Duration
	}{
		"all disks are slow":              {[3]time.Duration{slow, slow, slow}, false, slow},
		"the other disks are slow":        {[3]time.Duration{fast, slow, slow}, false, slow},
		"one disk is slow":                {[3]time.Duration{fast, slow, fast}, false, fast},
		"a quorum needs the slow disk":    {[3]time.Duration{fast, slow, fast}, true, slow},
		"the node with that disk is down": {[3]time.Duration{fast, fast, slow}, true, fast},
	} {
		nodes := newProbedNodes()
		for i, took := range c.syncs {
			nodes.probers[i+1].Synced(1, took)
		}
		nodes.run(time.Second, func() bool { return false })
		for i, took := range c.syncs { // an idle disk keeps its time
			nodes.probers[i+1].Synced(1, took)
		}
		nodes.run(3*time.Second, func() bool { return c.thirdDown })
		if got := nodes.probers[1].QuorumSync(); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// A node knows for how long its own syncs and those of its peers have been slow. An idle disk does not stay slow.
func TestProberTracksSlowSyncs(t *testing.T) {
	const sync = 200 * time.Millisecond
	c, syncs := newProbedNodes(), uint64(0)
	run := func(d time.Duration, syncsPerProbe uint64) (slowFor []time.Duration) {
		for range d / placement.ProbeInterval {
			syncs += syncsPerProbe
			c.probers[1].Synced(syncs, time.Duration(syncs)*sync)
			c.probers[2].Synced(syncs, time.Duration(syncs)*sync)
			c.probers[3].Synced(syncs, time.Duration(syncs)*sync/2)
			c.run(placement.ProbeInterval, func() bool { return false })
		}
		reports := []driver.Report{{Node: 1}, {Node: 2}, {Node: 3}, {Node: 4}}
		c.probers[1].AddSlowSyncs(1, reports)
		for _, r := range reports {
			slowFor = append(slowFor, r.SlowSyncs.Round(5*time.Second))
		}
		return slowFor
	}
	if got := run(time.Minute, 2); !slices.Equal(got, []time.Duration{time.Minute, time.Minute, 0, 0}) {
		t.Errorf("after a minute the syncs have been slow for %v", got)
	}
	if got := run(11*time.Second, 0); slices.Max(got) != 0 {
		t.Errorf("idle disks have been slow for %v", got)
	}
}
