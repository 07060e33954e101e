package proxy

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestThrottledLinkIsSlowAndCounted(t *testing.T) {
	l := dial(t)
	l.proxy.Throttle([]Link{{1, 2}}, 100_000)
	text, began := strings.Repeat("x", 20_000), time.Now()
	send(t, l.downstream, text)
	expect(t, l.upstream, text)
	if took, least := time.Since(began), 200*time.Millisecond-burstTime; took < least {
		t.Errorf("the data took %v, want at least %v", took, least)
	}
	send(t, l.upstream, "back")
	expect(t, l.downstream, "back")
	if forth, back := l.proxy.Bytes(Link{1, 2}), l.proxy.Bytes(Link{2, 1}); forth != 20_000 || back != 4 {
		t.Errorf("counted %d and %d bytes", forth, back)
	}
}

func TestDataWaitsBehindThatOfItsLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		px := New(2, nil)
		px.Throttle([]Link{{1, 2}}, 1000)
		for i, step := range []struct {
			pause time.Duration
			link  Link
			want  time.Duration
		}{
			{0, Link{1, 2}, time.Second - burstTime},
			{0, Link{1, 2}, 2*time.Second - burstTime},
			{0, Link{2, 1}, 0},
			{time.Minute, Link{1, 2}, time.Second - burstTime}, // an idle link saves up no more than a burst
		} {
			time.Sleep(step.pause)
			if got := px.transmit(step.link, 1000); got != step.want {
				t.Errorf("step %d waits %v, want %v", i, got, step.want)
			}
		}
	})
}
