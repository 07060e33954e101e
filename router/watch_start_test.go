package router_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// What a shard does with the subscriptions of a key.
const (
	healthyKey = "\x01" // closes at once
	lostKey    = "\x50" // has no leader
	alsoLost   = "\x90" // likewise, in another shard
	stalledKey = "\xf0" // accepts them, and does not close
)

type startHarness struct {
	*harness
	recovered bool
	compacted shard.Revision
	fromNow   bool // the watches are opened by WatchFromNow, and not by AwaitWatchStart alone
	commands  int  // of watches
}

// inAllWays runs a test with both methods, and with and without shard.WatchConfirmsStart.
func inAllWays(t *testing.T, test func(*startHarness)) {
	for _, version := range []clusterversion.Version{clusterversion.V15, clusterversion.V16} {
		for _, fromNow := range []bool{false, true} {
			t.Run(fmt.Sprint(version, fromNow), func(t *testing.T) {
				h := newStartHarness(t, version)
				h.fromNow = fromNow
				test(h)
			})
		}
	}
}

func newStartHarness(t *testing.T, version clusterversion.Version) *startHarness {
	cluster := routertest.NewCluster(1, 3, 4)
	cluster.Version = version
	h := &startHarness{harness: newHarness(t, cluster)}
	h.warm()
	h.cluster.Answer = func(_ shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
		p := shard.Response{ID: q.ID, Result: shard.Result{Revision: c.Revision + 1}}
		if c.Kind == shard.KindWatch || c.Kind == shard.KindWatchControl {
			h.commands++
		}
		if c.ClusterVersion() > version {
			t.Errorf("a cluster of version %d gets %+v", version, c)
		}
		switch {
		case c.Kind != shard.KindWatch:
			return shard.Response{}, c.Kind == shard.KindWatchControl
		case h.recovered || q.Target.Shard == h.shardOf(healthyKey).Descriptor.ID: // p is the answer
		case q.Target.Shard == h.shardOf(stalledKey).Descriptor.ID:
			if p.Result.Revision = c.Revision; c.Watch&shard.WatchConfirmsStart != 0 {
				p.Err = routertest.ErrWithheld
			}
		default:
			p.Err = &shard.NotLeaderError{Shard: q.Target.Shard}
		}
		return p, true
	}
	return h
}

// expect begins a watch of a key, and checks its start and whether it has waited for its barrier to expire.
func (h *startHarness) expect(key string, newest, want shard.Revision, waits bool) {
	h.t.Helper()
	var got shard.Revision
	o := router.WatchStartOptions{Revisions: shard.Revisions{Newest: newest, Compacted: h.compacted},
		Span: shard.Span{Start: shard.UserKey([]byte(key)), End: shard.UserKey([]byte(key + "z"))}}
	opened := func(after shard.Revision, err error) {
		if err != nil || got != 0 {
			h.t.Errorf("%q: %v, after the answer %d", key, err, got)
		}
		got = after
	}
	if h.fromNow {
		var w *router.Watch
		w, err := h.router.WatchFromNow(router.WatchOptions{Span: o.Span}, o.Revisions, func(after shard.Revision) {
			if opened(after, nil); after != newest {
				w.Cancel(router.ErrClosed)
			}
		})
		if err != nil {
			h.t.Fatal(err)
		}
	} else {
		h.router.AwaitWatchStart(o, opened)
	}
	h.env.Advance(50 * time.Millisecond)
	if waits {
		h.env.Advance(router.WatchStartWaitMax - 60*time.Millisecond)
		if got != 0 {
			h.t.Errorf("%q at %d has not waited", key, newest)
		}
		h.env.Advance(50 * time.Millisecond)
	}
	if got != want {
		h.t.Errorf("%q at %d begins after %d, want %d", key, newest, got, want)
	}
}

func TestAnOutageDelaysOneWatch(t *testing.T) {
	inAllWays(t, func(h *startHarness) {
		h.expect(healthyKey, 5, 5, false)
		h.expect(lostKey, 10, 10, true)
		h.expect(lostKey, 20, 10, false)
		h.expect(alsoLost, 21, 10, false)
		h.expect(healthyKey, 22, 22, false)

		h.env.Advance(router.WatchStartWaitMax)
		h.expect(lostKey, 30, 20, false)
		h.recovered = true
		h.expect(lostKey, 40, 40, false)
	})
}

func TestAStalledLeaderDelaysOneWatch(t *testing.T) {
	inAllWays(t, func(h *startHarness) {
		h.expect(lostKey, 5, 5, true)
		h.expect(stalledKey, 10, 10, true) // it may only be slow
		h.expect(stalledKey, 20, 10, false)
		h.recovered = true
		h.expect(stalledKey, 30, 30, false)
	})
}

func TestAWatchBeginsAtNoOutdatedRevision(t *testing.T) {
	inAllWays(t, func(h *startHarness) {
		h.expect(lostKey, 10, 10, true)
		h.compacted = 11
		h.expect(lostKey, 20, 20, true)
		h.env.Advance(time.Minute)
		h.expect(lostKey, 30, 30, true)
	})
}

func TestOpeningAWatchTakesOneCommandForEachShard(t *testing.T) {
	h := newStartHarness(t, clusterversion.V16)
	h.fromNow = true
	h.expect(healthyKey, 5, 5, false)
	if h.commands != 1 {
		t.Errorf("%d commands", h.commands)
	}
}
