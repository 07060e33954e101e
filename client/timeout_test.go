package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// faultyCluster is a fake cluster in simulated time. It serves no watches: they wait.
type faultyCluster struct {
	routertest.Direct
	refusal atomic.Pointer[func(*shard.Command) error]
	hung    atomic.Bool // answers are dropped

	mu      sync.Mutex
	dead    bool // all nodes but the first
	streams []router.Stream
}

// Open implements router.Dialer.
func (f *faultyCluster) Open(address string, h router.StreamHandler) router.Stream {
	f.mu.Lock()
	defer f.mu.Unlock()
	survives := address == f.Cluster.AddressOf(1)
	if f.dead && !survives {
		address = "nowhere"
	}
	s := f.Direct.Open(address, hangingHandler{h, &f.hung})
	if !survives {
		f.streams = append(f.streams, s)
	}
	return s
}

type hangingHandler struct {
	router.StreamHandler
	hung *atomic.Bool
}

func (h hangingHandler) Received(frame []byte) {
	if !h.hung.Load() {
		h.StreamHandler.Received(frame)
	}
}

func (f *faultyCluster) refuse(refusal func(*shard.Command) error) { f.refusal.Store(&refusal) }

func (f *faultyCluster) loseLeaders() {
	f.refuse(func(*shard.Command) error { return &shard.NotLeaderError{} })
}

func (f *faultyCluster) loseQuorum() {
	f.loseLeaders()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dead = true
	for _, s := range f.streams {
		s.Close()
	}
}

func withFaults(t *testing.T, o client.Options, test func(*testing.T, *faultyCluster, *subject)) {
	withFaultsAt(t, clusterversion.Newest, o, test)
}

func withFaultsAt(
	t *testing.T, version clusterversion.Version, o client.Options, test func(*testing.T, *faultyCluster, *subject),
) {
	client.ForgetCalls()
	defer client.ForgetCalls()
	synctest.Test(t, func(t *testing.T) {
		f := &faultyCluster{Direct: routertest.Direct{Cluster: routertest.NewCluster(1, 3, 2)}}
		f.Cluster.Version = version
		f.Cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (p shard.Response, ok bool) {
			if refusal := f.refusal.Load(); refusal != nil {
				p.Err = (*refusal)(cmd)
			}
			if p.Err == nil && cmd.Kind == shard.KindWatch {
				p.Err = shard.ErrBusy
			}
			return p, p.Err != nil
		}
		o.Endpoints, o.Dialer, o.Logger = []string{f.Cluster.AddressOf(1)}, f, quiet()
		c := must(client.Open(t.Context(), o))
		defer c.Close()
		test(t, f, newSubject(t.Context(), c.WithPrefix([]byte("app/"))))
	})
}

const (
	callTimeout = 2 * time.Second
	timerSlack  = 50 * time.Millisecond // the router rounds its timers up
)

// Several callers begin one after the other, so that they wait for each other's shared requests.
func TestEveryCallEndsInTimeAndNamesTheCause(t *testing.T) {
	outages := []struct {
		name  string
		begin func(*faultyCluster)
		cause string // in the error of a Get
		calls string // that fail; "": all
	}{
		{"no quorum", (*faultyCluster).loseQuorum, "needs a quorum", ""},
		{"no leaders", (*faultyCluster).loseLeaders, "has no known leader", ""},
		{"no answers", func(f *faultyCluster) { f.hung.Store(true) }, "", ""},
		{"only the meta shard", func(f *faultyCluster) {
			f.refuse(func(cmd *shard.Command) error {
				if cmd.System() {
					return nil
				}
				return shard.ErrUnavailable
			})
		}, "no majority", "Put Transact Scan History Session.Lock Lock.Unlock"},
		{"no answers to puts", func(f *faultyCluster) {
			f.refuse(func(cmd *shard.Command) error {
				if cmd.Kind == shard.KindPut {
					return shard.ErrUndetermined
				}
				return nil
			})
		}, "", "Session.Lock"}, // the shard also refuses watches, which is as true a cause
	}
	for _, outage := range outages {
		for _, c := range everyCall {
			if outage.calls != "" && !slices.Contains(strings.Fields(outage.calls), methodOf(c.name)) {
				continue
			}
			for _, o := range []client.Options{{Timeout: callTimeout}, {}} {
				t.Run(fmt.Sprint(outage.name, "/", c.name, "/timeout ", o.Timeout), func(t *testing.T) {
					withFaults(t, o, func(t *testing.T, f *faultyCluster, s *subject) {
						if outage.begin(f); f.hung.Load() { // refusals of so many keys would take seconds
							s.fullPortions = 1
						}
						var all sync.WaitGroup
						for range 4 {
							all.Go(func() { expectGivesUp(t, o, c.name, outage.cause, s, c.call) })
							time.Sleep(callTimeout / 7)
						}
						all.Wait()
					})
				})
			}
		}
	}
}

func TestHistoryOfAnOlderClusterEndsInTimeWithoutWatches(t *testing.T) {
	history := func(ctx context.Context, s *subject) error {
		return errorOf(s.History(ctx, keyK, client.HistoryOptions{}))
	}
	for _, o := range []client.Options{{Timeout: callTimeout}, {}} {
		withFaultsAt(t, clusterversion.V15, o, func(t *testing.T, _ *faultyCluster, s *subject) {
			expectGivesUp(t, o, "History", "busy", s, history)
		})
	}
}

// expectGivesUp gives the call a deadline if the client has no timeout.
func expectGivesUp(t *testing.T, o client.Options, name, cause string, s *subject,
	call func(context.Context, *subject) error) {
	ctx, latest := t.Context(), callTimeout+timerSlack
	if o.Timeout == 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if name == "Session.Lock" || name == "Session.Campaign" {
			latest += time.Second // to leave the queue
		}
	}
	began := time.Now()
	err := call(ctx, s)
	if took := time.Since(began); took < callTimeout || took > latest {
		t.Errorf("ended after %v: %v", took, err)
	}
	text := fmt.Sprint(err)
	if !errors.Is(err, context.DeadlineExceeded) || !errors.As(err, new(*client.GaveUpError)) ||
		!strings.Contains(text, cause) || strings.Contains(text, "no connection") {
		t.Errorf("got %v, want a GaveUpError with %q", err, cause)
	}
}

// The request that a call has waited for fails, and its own one succeeds.
func TestACallOutlivesTheSharedRequestBeforeIt(t *testing.T) {
	for _, c := range everyCall {
		if c.name != "Revision" && c.name != "Put with a TTL" {
			continue
		}
		withFaults(t, client.Options{Timeout: callTimeout}, func(t *testing.T, f *faultyCluster, s *subject) {
			f.loseLeaders()
			go c.call(t.Context(), s)
			time.Sleep(callTimeout / 2)
			time.AfterFunc(callTimeout*6/10, func() { f.refusal.Store(nil) })
			if err := c.call(t.Context(), s); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
		})
	}
}

func TestSearchesForTheRevisionOfARevokeEndInTime(t *testing.T) {
	o := client.Options{Timeout: callTimeout}
	withFaults(t, o, func(t *testing.T, _ *faultyCluster, s *subject) {
		var all sync.WaitGroup
		for range 10 { // more than may search at once
			all.Go(func() {
				expectGivesUp(t, o, "", "busy", s, func(ctx context.Context, s *subject) error {
					return errorOf(client.LastDetached(s.Client, ctx, s.lease, s.revision-1, s.revision))
				})
			})
		}
		all.Wait()
	})
}

// The timeout is for the cluster. A holder may take longer.
func TestLockWaitsForItsHolderBeyondTheTimeout(t *testing.T) {
	withFaults(t, client.Options{Timeout: callTimeout}, func(t *testing.T, _ *faultyCluster, s *subject) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*callTimeout)
		defer cancel()
		// The fake has no create revisions, so its queues are in the order of their keys.
		must(s.Put(ctx, []byte("held/0"), nil, client.WithLease(s.lease)))
		_, err := s.session.Lock(ctx, "held")
		if ctx.Err() == nil || fmt.Sprint(err) != `lock "held": context deadline exceeded` {
			t.Errorf("got %v", err)
		}
	})
}

// A put that has timed out may have taken effect. Its key would block the queue for as long as the session lives.
func TestLockThatTimesOutLeavesTheQueue(t *testing.T) {
	withFaults(t, client.Options{Timeout: callTimeout}, func(t *testing.T, f *faultyCluster, s *subject) {
		f.refuse(func(cmd *shard.Command) error {
			f.hung.Store(f.hung.Load() || cmd.Kind == shard.KindPut)
			return nil
		})
		if _, err := s.session.Lock(t.Context(), "free"); err == nil || errors.Is(err, client.ErrUndetermined) {
			t.Errorf("got %v", err)
		}
		f.refusal.Store(nil)
		f.hung.Store(false)
		time.Sleep(time.Minute)
		if _, err := s.Leader(t.Context(), "free"); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("the lock's holder: %v", err)
		}
	})
}
