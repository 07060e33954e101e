package etcdapi

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router"
)

func isOpen(barrier <-chan struct{}) bool {
	select {
	case <-barrier:
		return true
	default:
		return false
	}
}

func TestMembersShareABarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newShareTest(t)
		var opened []*clusterWatcher
		open := func(_ context.Context, o client.WatchOptions) (clientWatcher, error) {
			if !o.NoPuts || !o.NoDeletes {
				t.Error("a barrier selects events")
			}
			opened = append(opened, &clusterWatcher{x: x, position: o.From - 1})
			return opened[len(opened)-1], nil
		}
		join := func() <-chan struct{} { return x.join(x.newest).watcher.(*groupMember).barrier(x.newest, open) }

		first := join()
		for range 100 {
			join()
		}
		if len(opened) != 1 || opened[0].position != 9 || opened[0].wanted != 10 || isOpen(join()) {
			t.Fatalf("%d watchers, the first is %+v", len(opened), opened[0])
		}
		if opened[0].step(); !isOpen(first) || !isOpen(join()) {
			t.Error("the barrier stays shut")
		}

		x.newest++
		later, began := join(), time.Now()
		if len(opened) != 3 || opened[1].position != 11 {
			t.Fatalf("no watcher tells the leaders of the start: %d", len(opened))
		}
		opened[2].done(client.WatchResponse{}, &client.InvalidError{})
		if <-later; time.Since(began) != router.WatchStartWaitMax {
			t.Errorf("after a refusal the barrier opens in %v", time.Since(began))
		}
	})
}

// A node of 0.14.0 refuses the barrier of a revision that is older than the retention.
func TestABarrierOpensIfItsRevisionIsCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newShareTest(t)
		x.join(x.newest)
		barrier, began := x.join(x.newest).watcher.(*groupMember).barrier(x.newest, x.open), time.Now()
		x.watchers[len(x.watchers)-1].done(client.WatchResponse{}, &client.CompactedError{Threshold: x.newest})
		if <-barrier; time.Since(began) != 0 {
			t.Errorf("the barrier opens in %v", time.Since(began))
		}
	})
}

func TestBarriersStayWithinTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newShareTest(t)
		x.watcherBytes = 1 << 20
		x.join(x.newest)
		var last <-chan struct{}
		for range 1000 {
			x.newest++
			last = x.join(x.newest).watcher.(*groupMember).barrier(x.newest, x.open)
		}
		if len(x.watchers)*x.watcherBytes > watchBudgetBytesMax || x.memory.Err() != nil {
			t.Errorf("%d watchers are open; the stream's error is %v", len(x.watchers), x.memory.Err())
		}
		began := time.Now()
		if <-last; time.Since(began) != router.WatchStartWaitMax {
			t.Errorf("without a watcher the barrier opens in %v", time.Since(began))
		}
	})
}

// answerLog notes the IDs of responses, with "created" and "canceled".
type answerLog struct {
	*streamTest
	lines []string
}

func (l *answerLog) SendMsg(message any) error {
	res := decodeWatchResponse(l.t, message.(proto.Message))
	kinds := map[[2]bool]string{{true, false}: " created", {false, true}: " canceled"}
	l.lines = append(l.lines, fmt.Sprint(res.WatchId, kinds[[2]bool{res.Created, res.Canceled}]))
	return nil
}

func TestHeldAnswersKeepTheirOrderAndDelayNoOtherWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newStreamTest(t)
		old := x.watch(&pb.WatchCreateRequest{WatchId: 1})
		log, barrier := &answerLog{streamTest: x}, make(chan struct{})
		x.rpc, x.held.barriers = log, []<-chan struct{}{barrier}
		held := x.watch(&pb.WatchCreateRequest{WatchId: 2})
		x.watch(&pb.WatchCreateRequest{WatchId: 3, StartRevision: 5})
		x.cancel(x.watches[3], 0)
		old.deliver(11, 11)
		go x.releaseAnswers()
		if synctest.Wait(); !slices.Equal(log.lines, []string{"1"}) || held.done != nil {
			t.Errorf("before the barrier opens: %q", log.lines)
		}
		close(barrier)
		synctest.Wait()
		if got := strings.Join(log.lines, ", "); got != "1, 2 created, 3 created, 3 canceled" || held.done == nil {
			t.Errorf("afterwards: %s", got)
		}
	})
}
