package router_test

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

var errDenied = &shard.DeniedError{Reason: "no permission"}

func TestDeniedWriteIsUndeterminedOnlyAfterALostAnswer(t *testing.T) {
	w := newWarmHarness(t, 1)
	address := w.leaderOf("a")
	w.net.LosesAnswers[address] = true
	lost := w.do(put("a", "written"), 0)
	w.env.Advance(10 * time.Millisecond)
	delete(w.net.LosesAnswers, address)
	w.answerWith(-1, errDenied)
	w.net.Break(address)
	lost.fails([]error{shard.ErrDenied, shard.ErrUndetermined})
	w.do(put("a", "refused"), 0).fails([]error{shard.ErrDenied}, shard.ErrUndetermined)
}

// awaitWatchError returns the error that ends a watch of all keys.
func (w *harness) awaitWatchError() (err error) {
	w.t.Helper()
	watch, err := w.router.Watch(router.WatchOptions{Span: shard.UserSpan()})
	if err != nil {
		w.t.Fatal(err)
	}
	watch.Next(func(_ []shard.Event, _ shard.Revision, e error) { err = e })
	w.env.Run(10*time.Second, func() bool { return err != nil })
	return err
}

func TestDeniedLookupEndsTheRequestsThatWaitForIt(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 4))
	w.cluster.Change(func() {
		w.cluster.Answer = func(shard.NodeID, *shard.Request, *shard.Command) (shard.Response, bool) {
			return shard.Response{Err: errDenied}, true
		}
	})
	var all []*pending
	for _, key := range []string{"a", "b", "c", "d", "e", "f", "\xf0"} {
		all = append(all, w.do(put(key, "v"), 0))
	}
	for _, p := range all {
		p.fails([]error{shard.ErrDenied}, shard.ErrUndetermined)
	}
	if err := w.awaitWatchError(); !errors.Is(err, shard.ErrDenied) {
		t.Errorf("a watch: %v", err)
	}
}

// loginDialer ends every stream as a refused login does, while refusing is set.
type loginDialer struct {
	*routertest.Network
	refusing bool
}

type refusedHandler struct{ router.StreamHandler }

func (h refusedHandler) Closed(error) { h.StreamHandler.Closed(router.ErrLoginFailed) }

func (d *loginDialer) Open(address string, h router.StreamHandler) router.Stream {
	if d.refusing {
		return d.Network.Open("nowhere", refusedHandler{h})
	}
	return d.Network.Open(address, h)
}

func TestRefusedLoginEndsRequestsUntilOneSucceeds(t *testing.T) {
	for name, knowsRoutes := range map[string]bool{"with routes": true, "without": false} {
		dialer := &loginDialer{refusing: !knowsRoutes}
		w := newHarness(t, routertest.NewCluster(1, 3, 2), func(c *router.Config) {
			dialer.Network, c.Dialer = c.Dialer.(*routertest.Network), dialer
		})
		if knowsRoutes {
			w.warm()
			dialer.refusing = true
			for _, address := range w.net.OpenAddresses() {
				w.net.Break(address)
			}
			w.env.Advance(time.Millisecond)
		}
		p := w.do(put("a", "v"), 0)
		if p.fails([]error{router.ErrLoginFailed}, shard.ErrUndetermined); p.took > time.Second {
			t.Errorf("%s: it took %v", name, p.took)
		}
		if err := w.awaitWatchError(); !errors.Is(err, router.ErrLoginFailed) {
			t.Errorf("%s: a watch: %v", name, err)
		}
		dialer.refusing = false
		w.env.Advance(3 * time.Second)
		w.do(put("a", "v"), 0).ok()
	}
}
