package router_test

import (
	"testing"
	"time"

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
}

func newStartHarness(t *testing.T) *startHarness {
	h := &startHarness{harness: newHarness(t, routertest.NewCluster(1, 3, 4))}
	h.cluster.Answer = func(_ shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
		p := shard.Response{ID: q.ID, Result: shard.Result{Revision: c.Revision + 1}}
		switch {
		case c.Kind != shard.KindWatch:
			return shard.Response{}, c.Kind == shard.KindWatchControl
		case h.recovered || q.Target.Shard == h.shardOf(healthyKey).Descriptor.ID: // p is the answer
		case q.Target.Shard == h.shardOf(stalledKey).Descriptor.ID:
			p.Result.Revision = c.Revision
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
	h.router.AwaitWatchStart(o, func(after shard.Revision, err error) {
		if err != nil || got != 0 {
			h.t.Errorf("%q: %v, after the answer %d", key, err, got)
		}
		got = after
	})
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
	h := newStartHarness(t)
	h.expect(healthyKey, 5, 5, false)
	h.expect(lostKey, 10, 10, true)
	h.expect(lostKey, 20, 10, false)
	h.expect(alsoLost, 21, 10, false)
	h.expect(healthyKey, 22, 22, false)

	h.env.Advance(router.WatchStartWaitMax)
	h.expect(lostKey, 30, 20, false)
	h.recovered = true
	h.expect(lostKey, 40, 40, false)
}

func TestAStalledLeaderDelaysOneWatch(t *testing.T) {
	h := newStartHarness(t)
	h.expect(lostKey, 5, 5, true)
	h.expect(stalledKey, 10, 10, true) // it may only be slow
	h.expect(stalledKey, 20, 10, false)
	h.recovered = true
	h.expect(stalledKey, 30, 30, false)
}

func TestAWatchBeginsAtNoOutdatedRevision(t *testing.T) {
	h := newStartHarness(t)
	h.expect(lostKey, 10, 10, true)
	h.compacted = 11
	h.expect(lostKey, 20, 20, true)
	h.env.Advance(time.Minute)
	h.expect(lostKey, 30, 30, true)
}
