package dnscache

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// step is one call of get after a pause, while DNS responds with an answer after a delay. An empty answer is an error.
type step struct {
	pause, delay time.Duration
	answer, want string
}

func TestLookups(t *testing.T) {
	const ms, s = time.Millisecond, time.Second
	first := step{0, 0, "a", "a after 0s"}
	for name, c := range map[string]struct {
		steps             []step
		lookups, warnings int
	}{
		"a name moves":      {[]step{first, {0, 0, "b", "b after 0s"}}, 2, 0},
		"a name is unknown": {[]step{{0, 0, "", "error after 0s"}}, 1, 0},
		"DNS fails": {[]step{first, {0, 0, "", "stale a after 0s"}, {0, 0, "", "stale a after 0s"},
			{time.Hour, 0, "", "stale a after 0s"}, {0, 0, "b", "b after 0s"}}, 5, 2},
		"DNS hangs, and returns": {[]step{first, {0, 10 * s, "", "stale a after 100ms"},
			{0, 10 * s, "", "stale a after 0s"}, {s, 0, "b", "b after 0s"}}, 3, 1},
		"DNS is distant, and then hangs": {[]step{{0, 400 * ms, "a", "a after 400ms"},
			{0, 450 * ms, "b", "b after 450ms"},
			{0, 10 * s, "", "stale b after 550ms"}, {s, 10 * s, "", "stale b after 100ms"}}, 4, 1},
		"the first name server is down": {[]step{{0, 5 * s, "a", "error after 2s"},
			{4 * s, 5 * s, "b", "stale a after 100ms"}, {6 * s, 5 * s, "b", "stale b after 100ms"}}, 3, 1},
		"an old answer arrives late": {[]step{first, {0, 5 * s, "a", "stale a after 100ms"}, {s, 0, "b", "b after 0s"},
			{5 * s, 0, "", "stale b after 0s"}}, 4, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lookups, warnings := runSteps(t, c.steps)
				if lookups != c.lookups || warnings != c.warnings {
					t.Errorf("%d lookups and %d warnings, want %d and %d", lookups, warnings, c.lookups, c.warnings)
				}
			})
		})
	}
}

func runSteps(t *testing.T, steps []step) (lookups, warnings int) {
	var current atomic.Pointer[step]
	var count atomic.Int32
	var logged strings.Builder
	c := newCache(func(context.Context, string, []string) ([]string, error) {
		s := current.Load()
		count.Add(1)
		time.Sleep(s.delay)
		if s.answer == "" {
			return nil, errors.New("server failure")
		}
		return []string{s.answer}, nil
	})
	for i, s := range steps {
		time.Sleep(s.pause)
		current.Store(&s)
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		answer, stale, err := c.get(ctx, "node", slog.New(slog.NewTextHandler(&logged, nil)))
		cancel()
		got := fmt.Sprintf("%s after %v", strings.Join(answer, ","), time.Since(began))
		if stale {
			got = "stale " + got
		}
		if err != nil {
			got = "error" + got
		}
		if got != s.want {
			t.Errorf("step %d: %s, want %s", i, got, s.want)
		}
		clear(answer) // it belongs to the caller
	}
	time.Sleep(lookupTimeout)
	return int(count.Load()), strings.Count(logged.String(), "DNS")
}

// A name has moved from a to b. Each lookup takes the next of the responses, and the last one repeats.
func TestConfirm(t *testing.T) {
	const ms, s = time.Millisecond, time.Second
	type response struct {
		delay time.Duration
		err   error
	}
	failure, deleted := errors.New("server failure"), &net.DNSError{IsNotFound: true}
	for want, responses := range map[string][]response{
		"b after 200ms":       {{200 * ms, nil}},
		"b after 2.5s":        {{2400 * ms, nil}},
		"b after 250ms":       {{0, failure}, {0, nil}},
		"b after 1s":          {{10 * s, failure}, {0, nil}},
		"a after 4s":          {{0, failure}},
		"deleted after 300ms": {{300 * ms, deleted}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var count atomic.Int32
			c := newCache(func(_ context.Context, _ string, last []string) ([]string, error) {
				if last == nil {
					return []string{"a"}, nil
				}
				r := responses[min(int(count.Add(1)), len(responses))-1]
				time.Sleep(r.delay)
				return []string{"b"}, r.err
			})
			log := slog.New(slog.DiscardHandler)
			_, _, _ = c.get(t.Context(), "node", log)
			time.Sleep(s)
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), 4*s)
			defer cancel()
			err := c.confirm(ctx, "node")
			took := time.Since(began)
			answer, _, _ := c.get(t.Context(), "node", log)
			if err != nil {
				answer = []string{"deleted"}
			}
			if got := fmt.Sprintf("%s after %v", answer[0], took); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
			time.Sleep(lookupTimeout)
		})
	}
}
