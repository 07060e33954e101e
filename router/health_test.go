package router_test

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestConnectionWithoutHandshakeIsGivenUp(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 1))
	w.do(get("x"), 0).ok() // another replica may lead later
	w.net.Silent[w.leaderOf("a")] = true
	w.net.Break(w.leaderOf("a"))
	p := w.do(put("a", "v"), 0)
	w.env.Advance(100 * time.Millisecond)
	w.cluster.Change(func() { w.shardOf("a").Lead(w.shardOf("a").Leader%3 + 1) })
	p.ok()
	if p.took > 5*time.Second {
		t.Errorf("took %v", p.took)
	}
}

// A node may stop answering while its connection stays open. The health check finds out long
// before the connection breaks.
func TestSilentConnectionIsGivenUp(t *testing.T) {
	w := newWarmHarness(t, 1)
	before := w.writesApplied()
	w.net.Silent[w.leaderOf("a")] = true
	write, read := w.do(put("a", "v"), 0), w.do(get("a"), 0)
	w.env.Advance(100 * time.Millisecond)
	w.cluster.Change(func() { w.shardOf("a").Lead(w.shardOf("a").Leader%3 + 1) })
	write.ok()
	read.ok()
	if write.took > 2100*time.Millisecond || read.took > 2100*time.Millisecond {
		t.Errorf("the write took %v, the read %v", write.took, read.took)
	}
	if n := w.writesApplied() - before; n != 1 {
		t.Errorf("the write took effect %d times", n)
	}
}

// A timeout may be shorter than silenceMax, so callers give up before the health check. The node
// is checked all the same, and later operations go elsewhere.
func TestShortTimeoutsDetectASilentNode(t *testing.T) {
	for _, timeout := range []time.Duration{100 * time.Millisecond, 500 * time.Millisecond, 999 * time.Millisecond} {
		w := newWarmHarness(t, 1)
		w.net.Silent[w.leaderOf("a")] = true
		w.cluster.Change(func() { w.shardOf("a").Lead(w.shardOf("a").Leader%3 + 1) })
		var p *pending
		for range 3 {
			p = w.do(get("a"), timeout).wait()
			w.env.Advance(2 * time.Second)
		}
		if p.err != nil {
			t.Errorf("within %v: %v", timeout, p.err)
		}
	}
}

// A connection on which bytes arrive is kept, although no frame is complete and the health check
// gets no answer.
func TestSlowConnectionIsKept(t *testing.T) {
	w := newWarmHarness(t, 1)
	address, opened, infos := w.leaderOf("a"), w.net.StreamsOpened, w.net.InfoRequests
	w.net.Silent[address], w.net.Slow[address] = true, true
	w.do(get("a"), 20*time.Second).wait()
	if w.net.StreamsOpened != opened || w.net.InfoRequests == infos {
		t.Errorf("%d streams opened, %d questions", w.net.StreamsOpened-opened, w.net.InfoRequests-infos)
	}
}

// A health check that another node answers proves that the address has changed hands.
func TestHealthCheckAnsweredByAnotherNode(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 4, 1))
	w.warm()
	address := w.leaderOf("a")
	var other shard.NodeID
	w.cluster.Change(func() {
		for n := shard.NodeID(1); n <= 4; n++ {
			if _, ok := w.shardOf("a").Descriptor.ReplicaOn(n); !ok {
				other = n
			}
		}
		w.shardOf("a").Lead(w.shardOf("a").Leader%3 + 1)
	})
	w.net.Stall(address)
	w.net.Place(w.cluster, other, address)
	p := w.do(get("a"), 0)
	p.ok()
	if p.took > 1500*time.Millisecond {
		t.Errorf("it took %v", p.took)
	}
}

// A node that answers health checks is kept, however long it cannot answer operations. One to
// which nothing is sent is not checked.
func TestNodeThatAnswersHealthChecksIsKept(t *testing.T) {
	w := newWarmHarness(t, 1)
	opened, infos := w.net.StreamsOpened, w.net.InfoRequests
	w.env.Advance(time.Minute)
	if w.net.InfoRequests != infos {
		t.Errorf("idle, it was asked %d times", w.net.InfoRequests-infos)
	}
	w.net.LosesAnswers[w.leaderOf("a")] = true
	p := w.do(get("a"), 30*time.Second)
	p.wait()
	if p.took < 30*time.Second || w.net.StreamsOpened != opened {
		t.Errorf("after %v: %v, %d streams opened", p.took, p.err, w.net.StreamsOpened-opened)
	}
	if n := w.net.InfoRequests - infos; n < 2 || n > 12 {
		t.Errorf("it was asked %d times in 30 s", n)
	}
}
