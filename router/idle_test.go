package router_test

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// A client without a connection was idle for longer than the retention. Its next write can be
// repeated, because the server handshake contains the newest revision: the start revision is not
// below the GC threshold.
func TestAWriteAfterALongIdleTimeCanBeRepeated(t *testing.T) {
	w := newWarmHarness(t, 1)
	newest := w.writeElsewhere()
	w.net.Break(w.leaderOf("a")) // meanwhile
	w.env.Advance(time.Hour)
	w.cluster.Change(func() { w.cluster.GCThreshold = newest })
	p, seen := w.writeWithLostAnswer()
	clear(w.net.LosesAnswers)
	w.net.Break(w.leaderOf("a"))
	if p.wait(); p.err != nil {
		t.Errorf("newest %d; %v; %d attempts, the first %+v", newest, p.err, len(*seen), (*seen)[0])
	}
}

// The same on an open connection: nodes send the newest revision on idle streams.
func TestAWriteAfterALongIdleTimeOnAnOpenStream(t *testing.T) {
	w := newWarmHarness(t, 1)
	newest := w.writeElsewhere()
	w.env.Advance(time.Hour)
	opened := w.net.StreamsOpened
	w.net.SendNewestRevision(w.leaderOf("a"))
	w.env.Advance(time.Second)
	w.cluster.Change(func() { w.cluster.GCThreshold = newest })
	p, seen := w.writeWithLostAnswer()
	if w.net.StreamsOpened != opened {
		t.Errorf("the stream was opened anew")
	}
	clear(w.net.LosesAnswers)
	w.net.Break(w.leaderOf("a"))
	if p.wait(); p.err != nil {
		t.Errorf("newest %d; %v; %d attempts, the first %+v", newest, p.err, len(*seen), (*seen)[0])
	}
}

// writeElsewhere returns the newest revision after another client has written for a while.
func (w *harness) writeElsewhere() (newest shard.Revision) {
	r := router.New(router.Config{Env: w.env, Dialer: w.net, Endpoints: []string{w.cluster.AddressOf(2)}, Logger: quiet()})
	other := &harness{t: w.t, env: w.env, net: w.net, cluster: w.cluster, router: r}
	for range 5 {
		newest = other.do(put("b", "v"), 0).ok().Revision
	}
	r.Close()
	w.env.Advance(time.Second)
	return newest
}

// writeWithLostAnswer submits a write whose first answer is lost.
func (w *harness) writeWithLostAnswer() (p *pending, seen *[]seenAttempt) {
	lost := false
	seen = w.recordAttempts(func(shard.NodeID, *shard.Command) (shard.Response, bool) {
		if !lost {
			lost, w.net.LosesAnswers[w.leaderOf("a")] = true, true
		}
		return shard.Response{}, false
	})
	p = w.do(put("a", "v"), 0)
	w.env.Run(time.Second, func() bool { return lost })
	return p, seen
}
