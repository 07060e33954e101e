package authn

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/auth"
)

// runCounter counts the runs of bcrypt.
type runCounter struct {
	prometheus.Counter
	n atomic.Int64
}

func (c *runCounter) Inc()        { c.n.Add(1) }
func (c *runCounter) Load() int64 { return c.n.Load() }

func (r *rig) countRuns() *runCounter {
	runs := &runCounter{}
	r.passwords.runs = runs
	return runs
}

// flood sends wrong passwords without a pause from 200 goroutines, until stop is called.
func (r *rig) flood(next func(worker, attempt int) (ctx context.Context, user string)) (stop func()) {
	var stopped atomic.Bool
	var workers sync.WaitGroup
	for worker := range 200 {
		workers.Go(func() {
			for attempt := 0; !stopped.Load(); attempt++ {
				ctx, user := next(worker, attempt)
				if _, err := r.LogIn(ctx, user, fmt.Sprint("guess", worker, attempt)); err != rpctypes.ErrGRPCAuthFailed && err != errThrottled {
					r.t.Errorf("a wrong password: %v", err)
					return
				}
			}
		})
	}
	return func() {
		stopped.Store(true)
		workers.Wait()
	}
}

// logsInAtOnce relies on the clock of synctest, which stands still unless all goroutines wait.
func (r *rig) logsInAtOnce(who string, ctx context.Context, user string) {
	r.t.Helper()
	began := time.Now()
	if _, err := r.LogIn(ctx, user, user); err != nil || time.Since(began) > 0 {
		r.t.Errorf("%s: %v after %v", who, err, time.Since(began))
	}
}

func TestLoginFlood(t *testing.T) {
	const duration = time.Minute
	t.Run("on connections from the address of honest clients", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			runs, flooder := r.countRuns(), r.connect(insecure)
			for c := r.shown(flooder); r.lanes.laneOf(c, attempt{user: "app"}) == r.lanes.laneOf(c, attempt{user: "other"}); {
				r.lanes = newLanes() // with another seed
			}
			defer r.flood(func(int, int) (context.Context, string) { return flooder, "app" })()
			r.logsInAtOnce("another user", r.connect(insecure), "other")
			time.Sleep(duration)
			if n, most := runs.Load(), int64(2*laneFailureBurst+(duration+2*loginWaitMax)/laneFailureInterval); n > most {
				t.Errorf("bcrypt ran %d times, want at most %d", n, most)
			}
			r.logsInAtOnce("the user under attack", r.connect(insecure), "app")
			before := runs.Load()
			time.Sleep(duration)
			if n := runs.Load() - before; n != 0 {
				t.Errorf("bcrypt ran %d times although the right password is known", n)
			}
		})
	})
	t.Run("on new connections from many networks", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			expired := r.current.Load().NewToken("other", r.current.Load().Policy().User("other").PasswordHash, 1)
			r.token("root")
			runs := r.countRuns()
			defer r.flood(func(worker, attempt int) (context.Context, string) {
				return r.connect(Port{}, from(fmt.Sprintf("10.0.0.%d", worker))), "other"
			})()
			time.Sleep(duration)
			if n, most := runs.Load(), int64(nodeFailureBurst+r.passwords.cores()*int(duration/nodeFailureInterval)); n > most {
				t.Errorf("bcrypt ran %d times, want at most %d", n, most)
			}
			r.logsInAtOnce("the user under attack, with a token", with(r.connect(Port{}, from("10.0.0.1")), "token", expired), "other")
			r.logsInAtOnce("a user who has logged in before", r.connect(Port{}), "root")
		})
	})
	t.Run("of unknown users", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			runs, flooder := r.countRuns(), r.connect(insecure)
			defer r.flood(func(worker, attempt int) (context.Context, string) { return flooder, fmt.Sprint(worker, "-", attempt) })()
			time.Sleep(duration)
			if n := runs.Load(); n != 0 {
				t.Errorf("bcrypt ran %d times", n)
			}
		})
	})
}

// If the right password passed while the bucket is empty, the cache would test guesses at the speed of the network.
func TestCacheIsBehindTheBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.token("app")
		flooder := r.connect(insecure)
		_, _ = r.LogIn(flooder, "app", "wrong")
		defer r.flood(func(int, int) (context.Context, string) { return flooder, "app" })()
		synctest.Wait()
		began := time.Now()
		if _, err := r.LogIn(flooder, "app", "app"); time.Since(began) < guessInterval {
			t.Errorf("the right guess is answered after %v: %v", time.Since(began), err)
		}
	})
}

func TestCorrectLoginsAreNotLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		runs, ctx := r.countRuns(), r.connect(Port{})
		var logins sync.WaitGroup
		for range 10 * guessBurst {
			logins.Go(func() { r.logsInAtOnce("one of many", ctx, "app") })
		}
		if logins.Wait(); runs.Load() > int64(r.passwords.cores()) || r.Unidentified(ctx).IsStranger() {
			t.Errorf("bcrypt ran %d times, or the connection is not admitted", runs.Load())
		}
	})
}

func TestLoginsThatFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.token("app")
		r.token("other")
		r.change(newPassword, func(p *auth.Policy) error { return p.AddUser("certified", nil, true) },
			func(p *auth.Policy) error { return p.AddUser("empty", cheapHash(""), false) })
		for _, c := range []struct {
			user, password string
			slept          bool // instead of running bcrypt
		}{
			{"app", "app", false}, {"other", "app", true}, {"other", "", true}, {"nobody", "nobody", true}, {"", "", true},
			{"certified", "x", true}, {"certified", "", true}, {"empty", "", true},
		} {
			ctx, began := r.connect(Port{}), time.Now()
			_, err := r.LogIn(ctx, c.user, c.password)
			if err != rpctypes.ErrGRPCAuthFailed || (time.Since(began) > 0) != c.slept || !r.Unidentified(ctx).IsStranger() {
				t.Errorf("%+v: %v after %v", c, err, time.Since(began))
			}
		}
		r.change(disable)
		if _, err := r.LogIn(r.connect(Port{}), "root", "root"); err != rpctypes.ErrGRPCAuthNotEnabled {
			t.Error(err)
		}
	})
}

func TestNetworks(t *testing.T) {
	for ip, want := range map[string]string{
		"10.1.2.3": "10.1.2.3/32", "::ffff:10.1.2.3": "10.1.2.3/32", "2001:db8:1:2:3:4:5:6": "2001:db8:1:2::/64", "::1": "::/64",
	} {
		if got := networkOf(&net.TCPAddr{IP: net.ParseIP(ip), Port: 7}).String(); got != want {
			t.Errorf("%s: %s, want %s", ip, got, want)
		}
	}
	if networkOf(nil).IsValid() {
		t.Error("a caller without an address has a network")
	}
}
