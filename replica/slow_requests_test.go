package replica

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// newSlowTest returns a store that logs requests from a second on, and its log. The store's time
// begins after 0, as that of a node does.
func newSlowTest(t *testing.T) (*testStore, *strings.Builder) {
	log := &strings.Builder{}
	withoutTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	h := newTestStore(t, func(c *Config) {
		c.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{ReplaceAttr: withoutTime}))
	})
	h.env.Jump(time.Hour)
	h.store.SetSlowRequests(time.Second)
	return h, log
}

func checkLog(t *testing.T, log *strings.Builder, want string) {
	t.Helper()
	if got := strings.TrimSuffix(log.String(), "\n"); got != want {
		t.Errorf("logged\n%s\nwant\n%s", got, want)
	}
	log.Reset()
}

func TestSlowWriteIsLogged(t *testing.T) {
	h, log := newSlowTest(t)
	_, g := h.addShard(7, "\x02b", "\x02m")
	wait := func(d time.Duration) { h.env.Jump(d) }

	h.revisions.held = true
	h.send(target(7), put("\x02c", "secret"))
	wait(100 * time.Millisecond)
	h.send(target(7), put("\x02d", "secret")) // waits for the outcome of the first one
	wait(200 * time.Millisecond)
	h.revisions.release(t)
	wait(300 * time.Millisecond)
	g.apply(t)
	checkLog(t, log, "") // 600 ms

	wait(400 * time.Millisecond)
	h.revisions.release(t)
	wait(500 * time.Millisecond)
	g.apply(t)
	checkLog(t, log, `level=WARN msg="slow request" shard=7 kind=put took=1.4s queue=500ms revision=400ms quorum=500ms apply=0s`)

	h.store.SetSlowRequests(0)
	h.send(target(7), put("\x02c", "secret"))
	wait(time.Minute)
	h.revisions.release(t)
	g.apply(t)
	checkLog(t, log, "") // the log is off
}

func TestSlowReadIsLogged(t *testing.T) {
	h, log := newSlowTest(t)
	_, g := h.addShard(7, "\x02b", "\x02m")
	h.write(g, "\x02c", "secret")
	h.send(target(7), get("\x02c"))
	h.env.Jump(2 * time.Second)
	g.confirm(nil)
	h.env.Jump(3 * time.Second)
	h.env.Drain()
	checkLog(t, log, `level=WARN msg="slow request" shard=7 kind=get took=5s confirm=2s queue=3s view=0s`)

	h.send(target(7), get("\x02c"))
	h.env.Jump(2 * time.Second)
	g.confirm(shard.ErrUnavailable)
	checkLog(t, log, `level=WARN msg="slow request" shard=7 kind=get took=2s confirm=2s error="`+shard.ErrUnavailable.Error()+`"`)
}

// Under overload every request may be slow. The log must not make that worse.
func TestSlowRequestsAreLoggedAtABoundedRate(t *testing.T) {
	h, log := newSlowTest(t)
	_, g := h.addShard(7, "\x02b", "\x02m")
	slow := func(count int) (lines int) {
		for range count {
			h.send(target(7), get("\x02c"))
		}
		h.env.Jump(2 * time.Second)
		g.confirm(nil)
		h.env.Drain()
		return strings.Count(log.String(), "\n")
	}
	if lines := slow(100); lines != slowLinesMax {
		t.Errorf("%d lines in one second", lines)
	}
	log.Reset()
	if lines := slow(1); lines != 1 || !strings.Contains(log.String(), "omitted=90") {
		t.Errorf("%d lines: %s", lines, log)
	}
}
