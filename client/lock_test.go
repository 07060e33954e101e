package client_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
)

// lockTest uses the lock with the name of its test.
type lockTest struct {
	*testing.T
	c       *client.Client
	ctx     context.Context
	cluster pb.ClusterClient
}

func TestLock(t *testing.T) {
	address, stop := startNode()
	defer stop()
	conn := must(grpc.NewClient("passthrough:///"+address, append(api.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))...))
	defer conn.Close()
	for name, test := range map[string]func(*lockTest){
		"Excludes": lockExcludes, "IsFairWithoutAHerd": lockIsFair, "WaiterGivesUp": lockWaiterGivesUp, "CancelLeavesNothing": lockCancelLeavesNothing,
		"Loss": lockLoss, "Names": lockNames, "Observe": lockObserve,
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			c := must(client.Open(ctx, client.Options{Endpoints: []string{address}, Logger: quiet()}))
			defer c.Close()
			test(&lockTest{t, c, ctx, pb.NewClusterClient(conn)})
		})
	}
}

func (t *lockTest) session() *client.Session { return must(t.c.NewSession(t.ctx, time.Hour)) }

func (t *lockTest) lock() *client.Lock { return must(t.session().Lock(t.ctx, t.Name())) }

func (t *lockTest) node() *pb.NodeInfo {
	return must(t.cluster.Status(t.ctx, &pb.StatusRequest{})).NodeInfos[0]
}

func (t *lockTest) queued() int {
	rows, _, err := t.c.ScanPage(t.ctx, client.ScanOptions{Start: []byte(t.Name() + "/"), End: []byte(t.Name() + "0")})
	return len(must(rows, err))
}

// enqueue returns when a candidate is in the queue. The function waits for the result of its campaign.
func (t *lockTest) enqueue(ctx context.Context, s *client.Session, value string) func() (*client.Lock, error) {
	before := t.queued()
	result := sync.OnceValues(func() (*client.Lock, error) { return s.Campaign(ctx, t.Name(), []byte(value)) })
	go result()
	for t.queued() == before {
		time.Sleep(time.Millisecond)
	}
	return result
}

func (t *lockTest) want(err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("%v, want %v", err, want)
	}
}

func failure[T any](_ T, err error) error { return err }

func lockExcludes(t *lockTest) {
	sessions := []*client.Session{t.session(), t.session()}
	var holders, token atomic.Int64
	var all sync.WaitGroup
	for i := range 6 {
		all.Go(func() {
			for range 10 {
				l := must(sessions[i%2].Lock(t.ctx, t.Name()))
				if n, last := holders.Add(1), token.Swap(int64(l.Revision())); n != 1 || last >= int64(l.Revision()) {
					t.Errorf("%d holders; token %d after %d", n, l.Revision(), last)
				}
				time.Sleep(time.Millisecond)
				holders.Add(-1)
				check(l.Unlock(t.ctx))
			}
		})
	}
	all.Wait()
}

func lockIsFair(t *lockTest) {
	const waiters = 20
	holder, s := t.lock(), t.session()
	var results []func() (*client.Lock, error)
	for range waiters {
		results = append(results, t.enqueue(t.ctx, s, ""))
	}
	before := t.node().Counters["watch_events_total"]
	for _, next := range results {
		check(holder.Unlock(t.ctx))
		t.want(holder.Err(), client.ErrUnlocked)
		holder = must(next())
	}
	// A delete reaches the next waiter, and perhaps the holder itself.
	if events := t.node().Counters["watch_events_total"] - before; events > 2*waiters {
		t.Errorf("%v events for %d handovers", events, waiters)
	}
}

func lockWaiterGivesUp(t *lockTest) {
	t.lock()
	ctx, cancel := context.WithCancel(t.ctx)
	s := t.session()
	second, third := t.enqueue(ctx, s, ""), t.enqueue(t.ctx, s, "")
	cancel()
	t.want(failure(second()), context.Canceled)
	time.Sleep(100 * time.Millisecond) // in which the third must not acquire the lock
	check(s.Close(t.ctx))
	t.want(failure(third()), client.ErrSessionClosed)
}

// lockCancelLeavesNothing interrupts calls at all their stages.
func lockCancelLeavesNothing(t *lockTest) {
	s := t.session()
	for i := range 100 {
		ctx, cancel := context.WithTimeout(t.ctx, time.Duration(i)*30*time.Microsecond)
		l, err := s.Lock(ctx, t.Name())
		if cancel(); err != nil {
			t.want(err, context.DeadlineExceeded)
			continue
		}
		t.want(l.Err(), nil)
		_ = l.Unlock(ctx) // goes on in the background
	}
	for t.queued() > 0 || t.node().Gauges["watches"] > 0 {
		time.Sleep(time.Millisecond)
	}
}

func lockLoss(t *lockTest) {
	first, second := t.session(), t.session()
	lost := must(first.Lock(t.ctx, t.Name()))
	waiter, next := t.enqueue(t.ctx, first, ""), t.enqueue(t.ctx, second, "")
	check(t.c.Revoke(t.ctx, first.Lease()))
	t.want(failure(waiter()), client.ErrLockLost)
	holder := must(next())
	<-lost.Done()
	t.want(lost.Err(), client.ErrLockLost)
	check(lost.Unlock(t.ctx))
	for _, l := range []*client.Lock{lost, holder} {
		if res := must(t.c.Batch(t.ctx, client.BatchRequest{Compares: []client.Compare{l.Guard()}, Then: []client.BatchOp{client.PutOp([]byte("\xff"), nil)}})); res.Held != (l == holder) {
			t.Errorf("the guard of %d: %v; the holder is %d", l.Revision(), res.Held, holder.Revision())
		}
	}
	t.want(failure(first.Lock(t.ctx, t.Name())), client.ErrSessionLost)
	check(second.Close(t.ctx))
	t.want(holder.Err(), client.ErrSessionClosed)
}

func lockNames(t *lockTest) {
	s := t.session()
	must(t.c.Put(t.ctx, []byte("a/data"), nil))
	for _, name := range []string{"a/b", "ab", "a", strings.Repeat("\xff", 8000)} {
		must(s.Lock(t.ctx, name))
	}
	for i, err := range []error{failure(s.Lock(t.ctx, "")), failure(t.c.Leader(t.ctx, "")), failure(s.Lock(t.ctx, strings.Repeat("a", 8001))),
		failure(s.Campaign(t.ctx, "b", make([]byte, client.ValueBytesMax+1)))} {
		if !errors.As(err, new(*client.InvalidError)) {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

func lockObserve(t *lockTest) {
	next, stop := iter.Pull2(t.c.ObserveLeader(t.ctx, t.Name()))
	defer stop()
	observe := func(values ...string) {
		for _, want := range values {
			if l, err, _ := next(); err != nil || string(l.Value) != want {
				t.Fatalf("observed %q, %v; want %q", l.Value, err, want)
			}
		}
	}
	observe("")
	t.want(failure(t.c.Leader(t.ctx, t.Name())), client.ErrNotFound)
	s := t.session()
	for i := range 10 {
		t.enqueue(t.ctx, s, fmt.Sprint(i))
	}
	last := t.enqueue(t.ctx, t.session(), "last")
	check(s.Close(t.ctx))
	term := must(last())
	if l := must(t.c.Leader(t.ctx, t.Name())); string(l.Value) != "last" || l.Revision != term.Revision() {
		t.Errorf("the leader is %+v", l)
	}
	check(term.Unlock(t.ctx))
	observe("0", "last", "")
}
