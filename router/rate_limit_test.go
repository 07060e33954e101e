package router_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/shard"
)

// limitRate makes the cluster enforce a rate for the keys that begin with "a".
func (w *harness) limitRate(rate uint64) *ratelimit.Limiter {
	limiter := ratelimit.New(w.env.Now, slog.New(slog.DiscardHandler))
	set, err := limits.NewSet(limits.Limit{Target: limits.Target{Prefix: "a"}, Rate: rate})
	if err != nil {
		w.t.Fatal(err)
	}
	limiter.Set(set)
	w.cluster.Change(func() {
		w.cluster.Answer = func(_ shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
			charge, ok := limiter.Begin("")
			if !ok || !bytes.HasPrefix(c.Key, shard.UserKey(nil)) {
				return shard.Response{}, false
			}
			charge.Add(auth.OnKey(auth.Write, c.Key[1:], len(c.Value)))
			err := charge.Admit()
			return shard.Response{ID: q.ID, Err: err}, err != nil
		}
	})
	return limiter
}

// Each caller makes its next put when the last has returned. A fair wait is callers/rate.
func TestCallersShareARateFairly(t *testing.T) {
	const callers, rate, seconds = 100, 100, 60
	w := newWarmHarness(t, 1)
	limiter := w.limitRate(rate)
	var longest time.Duration
	puts, running := 0, make([]*pending, callers)
	for end := w.env.Now() + seconds*time.Second; w.env.Now() < end; w.env.Advance(time.Millisecond) {
		for i, p := range running {
			if p != nil && p.done {
				p.ok()
				puts, longest = puts+1, max(longest, p.took)
			}
			if p == nil || p.done {
				running[i] = w.do(put("a", "v"), 0)
			}
		}
	}
	refused := int(limiter.Uses()[0].Refused)
	t.Logf("%d puts, %d refusals, the longest took %v", puts, refused, longest)
	if puts < rate*seconds || refused > 2*puts || longest > 5*time.Second*callers/rate {
		t.Error("the rate is not used, or not shared")
	}
}

func TestRateHoldsUpNoOtherRequest(t *testing.T) {
	w := newWarmHarness(t, 1)
	usual := w.do(put("b", "v"), 0).wait().took
	limiter := w.limitRate(1)
	w.do(put("a", strings.Repeat("v", 1<<20)), 0).ok() // a debt of a minute
	var waiting []*pending
	for range 1000 {
		waiting = append(waiting, w.do(put("a", "v"), 0))
	}
	w.env.Advance(time.Second)
	if p := w.do(put("b", "v"), 0).wait(); p.err != nil || p.took > usual {
		t.Errorf("another key takes %v instead of %v: %v", p.took, usual, p.err)
	}

	p := w.do(put("a", "v"), time.Second)
	p.fails([]error{context.DeadlineExceeded, shard.ErrBusy}, shard.ErrUndetermined)
	if limited, ok := errors.AsType[*shard.RateLimitError](p.err); !ok || limited.Prefix != "a" || !strings.Contains(p.err.Error(), `prefix "a" is limited to 1 per second`) {
		t.Errorf("a put gives up with: %v", p.err)
	}

	limiter.Set(nil)
	w.env.Advance(4 * time.Second)
	for _, p := range waiting {
		if !p.done || p.err != nil {
			t.Fatalf("4 s after the limit was removed a put waits, or has failed: %v", p.err)
		}
	}
}
