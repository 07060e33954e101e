package standby

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

const promotionSteps = 5 // DRAIN, FENCE, END_DRAIN, DEMOTE, DECIDE

// The two clusters change places in each round, without a copy.
func TestPromotionResumesAfterEachStep(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newPair(t)
	b.catchUp(a)
	for steps := 1; steps <= promotionSteps; steps++ {
		lease := must(a.keys.Grant(a.ctx, time.Hour)).ID
		written := a.put(fmt.Sprint(steps), "")
		b.refuses(Promote(b.ctx, b.crashing(a, steps, pb.Standby_Switch_FullMethodName)), "crashed")
		if a.takesWrites() != (steps == 1) || b.takesWrites() != (steps == promotionSteps) {
			t.Fatalf("after %d steps the wrong cluster takes writes", steps)
		}
		if err := Promote(b.ctx, b.from(a)); !errors.Is(err, ErrPromoted) {
			b.check(err)
		}
		if a.takesWrites() || !b.takesWrites() {
			t.Fatal("the clusters have not changed places")
		}
		b.expectSame(a)
		must(b.keys.KeepAlive(b.ctx, lease))
		_, err := a.keys.KeepAlive(a.ctx, lease)
		a.refuses(err, "standby")
		w := must(b.keys.Watch(b.ctx, client.WatchOptions{From: written}))
		if r := must(w.Next()); r.Events[0].Revision != written {
			t.Fatalf("a watch from %d begins with %+v", written, r)
		}
		w.Close()
		a, b = b, a
	}
}

func TestPromotionIsCancelledAfterEachStep(t *testing.T) {
	cputest.Long(t)
	a, b := newPair(t)
	b.catchUp(a)
	for steps := promotionSteps - 1; steps > 0; steps-- {
		b.refuses(Promote(b.ctx, b.crashing(a, steps, pb.Standby_Switch_FullMethodName)), "crashed")
		b.refuses(Cancel(b.ctx, b.crashing(a, 1, pb.Standby_Switch_FullMethodName)), "--cancel")
		if steps > 1 {
			b.refuses(runSession(b.ctx, newHistory(b.from(a), a)), "still fenced by a promotion")
			a.refuses(Cancel(a.ctx, a.from(b)), "points to the source")
		}
		lost := b.from(nil)
		lost.Connect = func(context.Context) (Source, error) { return nil, errCrashed }
		b.refuses(PromoteStopped(b.ctx, lost), "not drained")
		b.check(Cancel(b.ctx, b.from(a)))
		if !a.takesWrites() || b.takesWrites() {
			t.Fatalf("after %d steps and a cancel the wrong cluster takes writes", steps)
		}
	}
	b.catchUp(a)
	b.expectSame(a)
}

func TestOnlyOneStandbyFencesASource(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newPair(t)
	c := newSite(t, clustertest.Config{Standby: true})
	b.catchUp(a)
	c.catchUp(a)
	b.refuses(Promote(b.ctx, b.crashing(a, 3, pb.Standby_Switch_FullMethodName)), "crashed")
	c.refuses(Promote(c.ctx, c.from(a)), "is fenced for the standby")
	c.check(Cancel(c.ctx, c.from(a)))
	if a.takesWrites() {
		t.Fatal("another standby has lifted the fence")
	}
	_, err := etcdpb.NewAuthClient(a.conn).RoleAdd(a.ctx, &etcdpb.AuthRoleAddRequest{Name: "late"})
	if err == nil {
		t.Fatal("a fenced source changes its roles")
	}
	b.refuses(PromoteStopped(b.ctx, b.from(a)), "still responding")
}

func TestPromotionUnderLoadLosesNothing(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a := newSite(t, clustertest.Config{Nodes: 3, Shards: 4})
	b := newSite(t, clustertest.Config{Nodes: 3, Shards: 3, Standby: true})
	b.run(a)
	var writers sync.WaitGroup
	acknowledged := make([]atomic.Uint64, 4)
	for i := range acknowledged {
		writers.Go(func() {
			ops := []client.BatchOp{client.PutOp([]byte{byte(i)}, nil), client.PutOp([]byte{0xff, byte(i)}, nil)}
			for ; ; time.Sleep(time.Millisecond) {
				r, err := a.keys.Batch(a.ctx, client.BatchRequest{Then: ops[:1+i%2]})
				if err != nil {
					return
				}
				acknowledged[i].Store(uint64(r.Revision))
			}
		})
	}
	waittest.Until(t, "transactions run", func() bool { return acknowledged[1].Load() > 200 })
	b.await(200)
	b.check(Promote(b.ctx, b.from(a)))
	writers.Wait()
	b.expectSame(a)
	for i := range acknowledged {
		if kv := must(b.keys.Get(b.ctx, []byte{byte(i)})); uint64(kv.Revision) < acknowledged[i].Load() {
			t.Errorf("writer %d has lost revision %d", i, acknowledged[i].Load())
		}
	}
	b.put("after", "")
	a.catchUp(b)
	a.expectSame(b)
}

// stuck is a standby that cannot settle its record, as if a shard were down.
type stuck struct{ pb.StandbyClient }

func (s stuck) Get(ctx context.Context, q *pb.GetRequest, _ ...grpc.CallOption) (*pb.Status, error) {
	if q.Settle {
		return nil, context.DeadlineExceeded
	}
	return s.StandbyClient.Get(ctx, q)
}

func TestCancelWaitsForNoShard(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.catchUp(a)
	b.refuses(Promote(b.ctx, b.crashing(a, 3, pb.Standby_Switch_FullMethodName)), "crashed")
	late := must(a.access(a.ctx, 0))
	late.Attempt = must(b.Status(b.ctx)).Record.Attempt
	if _, err := b.service.ReplaceAccess(b.ctx, late); err == nil {
		t.Error("a drained standby changes its users")
	}
	b.service = stuck{b.service}
	b.check(Cancel(b.ctx, b.from(a)))
	a.put("serves", "again")
}

func TestSourceServesAgainWithoutItsStandby(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.put("k", "v")
	b.catchUp(a)
	b.refuses(Promote(b.ctx, b.crashing(a, 2, pb.Standby_Switch_FullMethodName)), "crashed")
	a.check(AcceptLoss(a.ctx, a.from(nil), 0, func(*pb.Status) error { return nil }))
	if len(a.rows(0)) != 1 || !a.takesWrites() {
		t.Fatal("the source does not serve its key")
	}
}

func TestSuspendedPromotionLiftsNoLaterFence(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newPair(t)
	c := newSite(t, clustertest.Config{Standby: true})
	b.catchUp(a)
	suspended := b.from(a)
	suspended.Say = func(string) {
		b.check(Promote(b.ctx, b.from(a)))
		c.catchUp(b)
		c.check(Promote(c.ctx, c.from(b)))
	}
	b.refuses(Promote(b.ctx, suspended), "another command")
	if a.takesWrites() || b.takesWrites() || !c.takesWrites() {
		t.Fatal("the wrong clusters take writes")
	}
}

// twice makes each call again, as the command line does if the answer is late.
type twice struct{ grpc.ClientConnInterface }

func (c twice) Invoke(ctx context.Context, method string, q, r any, options ...grpc.CallOption) error {
	_ = c.ClientConnInterface.Invoke(ctx, method, q, r, options...)
	return c.ClientConnInterface.Invoke(ctx, method, q, r, options...)
}

func TestPromotionOutlastsItsOwnRepeatedCalls(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newPair(t)
	b.catchUp(a)
	a.put("k", "", client.WithLease(must(a.keys.Grant(a.ctx, time.Hour)).ID))
	a.service, b.service = pb.NewStandbyClient(twice{a.conn}), pb.NewStandbyClient(twice{b.conn})
	b.check(Promote(b.ctx, b.from(a)))
	b.expectSame(a)
	if a.takesWrites() || !b.takesWrites() {
		t.Fatal("the clusters have not changed places")
	}
}

func TestCheckOfAPromotionChangesNothing(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.refuses(CheckPromotion(b.ctx, b.from(a)), "initial copy")
	b.catchUp(a)
	a.put("k", "")
	before := must(b.Status(b.ctx)).Record.Version
	b.check(CheckPromotion(b.ctx, b.from(a)))
	if must(b.Status(b.ctx)).Record.Version != before || must(a.Status(a.ctx)).Record.Sequence != 0 {
		t.Fatal("a record has changed")
	}
}
