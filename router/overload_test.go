package router_test

import (
	"context"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// tappedDialer keeps the commands that a router sends, by request ID, and the handler of its last stream.
type tappedDialer struct {
	router.Dialer
	sent    map[uint64][]shard.Command
	handler router.StreamHandler
}

type tappedStream struct {
	router.Stream
	dialer *tappedDialer
}

func (d *tappedDialer) Open(address string, h router.StreamHandler) router.Stream {
	d.handler = h
	return tappedStream{d.Dialer.Open(address, h), d}
}

func (s tappedStream) Ready(fill func([]byte) []byte) {
	s.Stream.Ready(func(buf []byte) []byte {
		frame := fill(buf)
		_ = shard.DecodeRequests(frame, func(q shard.Request) { // fails for the handshake
			var c shard.Command
			_ = shard.DecodeCommand(q.Command, &c)
			s.dialer.sent[q.ID] = append(s.dialer.sent[q.ID], c)
		})
		return frame
	})
}

func TestRouterAndNodeReportOverload(t *testing.T) {
	tap, reports := &tappedDialer{sent: map[uint64][]shard.Command{}}, 0
	w := newWarmHarness(t, 1, func(c *router.Config) {
		tap.Dialer, c.Dialer, c.OnCongestion = c.Dialer, tap, func() { reports++ }
	})
	clear(tap.sent)
	w.net.LosesAnswers[w.leaderOf("a")] = true
	w.do(put("a", "v"), 100*time.Millisecond).fails([]error{shard.ErrUndetermined, context.DeadlineExceeded})
	w.env.Advance(10 * time.Millisecond)
	if len(tap.sent) != 1 {
		t.Fatalf("%d requests", len(tap.sent))
	}
	for id, sent := range tap.sent {
		if len(sent) != 2 || sent[1].Kind != shard.KindWatchControl || !sent[1].Cancel {
			t.Errorf("the node does not learn that the caller has left: %+v", sent)
		}
		for _, p := range []shard.Response{{ID: id, Err: shard.ErrBusy}, {}, {Err: shard.ErrBusy}} {
			tap.handler.Received(shard.AppendResponse(shard.BeginResponses(nil, 0), &p))
		}
	}
	w.env.Advance(0)
	if reports != 1 {
		t.Errorf("%d reports of congestion, want only the one without an ID", reports)
	}
}

func TestClientHoldsLargeRequestsBackDuringCongestion(t *testing.T) {
	tap := &tappedDialer{sent: map[uint64][]shard.Command{}}
	w := newWarmHarness(t, 1, func(c *router.Config) { tap.Dialer, c.Dialer = c.Dialer, tap })
	w.net.Latency = 400 * time.Millisecond
	large := put("a", string(make([]byte, 2<<20)))
	burst := func() (first, last *pending) { return w.do(large, 0), w.do(large, 0) }
	for range 2 {
		_, last := burst()
		last.ok()
		if last.took > time.Second {
			t.Fatalf("a request takes %v without congestion", last.took)
		}
	}

	slow := w.do(large, 0)
	w.env.Advance(700 * time.Millisecond)
	tap.handler.Received(shard.AppendResponse(shard.BeginResponses(nil, 0), &shard.Response{Err: shard.ErrBusy}))
	slow.ok()
	_, patient := burst()
	small := w.do(put("a", "v"), 0)
	w.do(large, 500*time.Millisecond).fails([]error{context.DeadlineExceeded}, shard.ErrUndetermined)
	patient.ok()
	small.ok()
	if patient.took < time.Second || small.took > time.Second {
		t.Errorf("a large request takes %v, and a small one %v", patient.took, small.took)
	}

	_, held := burst()
	w.env.Advance(time.Millisecond)
	w.router.Close()
	held.fails([]error{router.ErrClosed}, shard.ErrUndetermined)
}

func TestNodeWaitsLongerForACongestedNode(t *testing.T) {
	tap := &tappedDialer{sent: map[uint64][]shard.Command{}}
	w := newHarness(t, routertest.NewCluster(1, 1, 1), func(c *router.Config) {
		tap.Dialer, c.Dialer, c.OnCongestion, c.Timeout = c.Dialer, tap, func() {}, 7*time.Second
	})
	w.warm()
	w.net.LosesAnswers[w.leaderOf("a")] = true
	for _, c := range []struct {
		report        error
		timeout, want time.Duration
	}{{nil, 0, 7 * time.Second}, {shard.ErrBusy, time.Second, time.Second}, {shard.ErrBusy, 0, time.Minute}} {
		p := w.do(get("a"), c.timeout)
		for !p.done {
			tap.handler.Received(shard.AppendResponse(shard.BeginResponses(nil, 0), &shard.Response{Err: c.report}))
			w.env.Advance(500 * time.Millisecond)
		}
		if p.took.Truncate(time.Second) != c.want {
			t.Errorf("%+v: it ends after %v", c, p.took)
		}
	}
}
