package client

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

const sessionTTL = 30 * time.Second

// sessionTest is a client whose time is simulated.
type sessionTest struct {
	*Client
	t          *testing.T
	outage     atomic.Bool  // keep-alives are refused
	keepAlives atomic.Int64 // commands
	suspended  atomic.Int64 // nanoseconds that timers have missed
}

func testSessions(t *testing.T, test func(*testing.T, *sessionTest)) {
	ForgetCalls()
	defer ForgetCalls()
	synctest.Test(t, func(t *testing.T) {
		c, cluster, began := &sessionTest{t: t}, routertest.NewCluster(1, 3, 1), time.Now()
		cluster.Answer = func(_ shard.NodeID, q *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if cmd.Kind != shard.KindKeepAlive {
				return shard.Response{}, false
			}
			c.keepAlives.Add(1)
			return shard.Response{ID: q.ID, Err: shard.ErrBusy}, c.outage.Load()
		}
		var err error
		if c.Client, err = Open(t.Context(), Options{Endpoints: []string{cluster.AddressOf(1)}, Dialer: &routertest.Direct{Cluster: cluster}}); err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.sessions.clock = func() time.Duration { return time.Since(began) + time.Duration(c.suspended.Load()) }
		test(t, c)
	})
}

func (c *sessionTest) session() *Session {
	s, err := c.NewSession(c.t.Context(), sessionTTL)
	if err != nil {
		c.t.Fatal(err)
	}
	return s
}

func TestSessionsShareKeepAlives(t *testing.T) {
	testSessions(t, func(t *testing.T, c *sessionTest) {
		var all []*Session
		for range shard.LeaseIDsMax + 1 {
			all = append(all, c.session())
			time.Sleep(time.Microsecond)
		}
		time.Sleep(2*sessionTTL + time.Second)
		if got, want := c.keepAlives.Load(), int64(2*2*keepAlivesPerTTL); got != want {
			t.Errorf("%d commands, want %d", got, want)
		}
		for _, s := range all {
			if err := s.Close(t.Context()); err != nil || s.Err() != ErrSessionClosed {
				t.Fatal(err, s.Err())
			}
		}
		if n := len(c.sessions.open) + len(c.sessions.slots); n > 0 {
			t.Errorf("%d sessions and slots are left", n)
		}
	})
}

func TestSessionIsLostBeforeItsLeaseMayExpire(t *testing.T) {
	testSessions(t, func(t *testing.T, c *sessionTest) {
		s := c.session()
		c.outage.Store(true)
		time.Sleep(sessionTTL / 3)
		sent := time.Now()
		time.Sleep(3 * time.Second)
		c.outage.Store(false) // the answer comes late, and counts from the sending
		time.Sleep(2 * time.Second)
		c.outage.Store(true)
		<-s.Done()
		if got := time.Since(sent); got != sessionTTL*85/100 || !errors.Is(s.Err(), ErrSessionLost) {
			t.Errorf("after %v: %v", got, s.Err())
		}
	})
}

func TestSessionSurvivesAnOutage(t *testing.T) {
	testSessions(t, func(t *testing.T, c *sessionTest) {
		s := c.session()
		c.outage.Store(true)
		time.Sleep(sessionTTL * 3 / 4)
		c.outage.Store(false)
		if time.Sleep(sessionTTL); s.Err() != nil {
			t.Error(s.Err())
		}
	})
}

func TestEndsOfSessions(t *testing.T) {
	testSessions(t, func(t *testing.T, c *sessionTest) {
		revoked := c.session()
		if err := c.Revoke(t.Context(), revoked.Lease()); err != nil {
			t.Fatal(err)
		}
		<-revoked.Done()
		if err := revoked.Close(t.Context()); err != nil || !errors.Is(revoked.Err(), ErrLeaseNotFound) {
			t.Errorf("after a revoke: %v; Close: %v", revoked.Err(), err)
		}
		suspended := c.session()
		if c.suspended.Store(int64(sessionTTL)); !errors.Is(suspended.Err(), ErrSessionLost) {
			t.Errorf("after a suspend: %v", suspended.Err())
		}
		last := c.session()
		if err := c.Close(); err != nil || last.Err() != ErrClosed {
			t.Errorf("after the client's Close: %v, %v", last.Err(), err)
		}
	})
}
