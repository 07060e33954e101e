package etcdapi

import (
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

func isOpen(b *startBarrier) bool {
	select {
	case <-b.opened:
		return true
	default:
		return false
	}
}

// startTest plays the router that chooses the starts of a shareTest's watches.
type startTest struct {
	*shareTest
	asked []func(client.Revision, error)
}

func (x *startTest) joinNow() (*memberReader, *startBarrier) {
	r := x.join(x.newest)
	cfg := startConfig{revisions: client.Revisions{Newest: x.newest}, open: x.open, await: x.await}
	return r, r.watcher.(*groupMember).barrier(cfg)
}

func (x *startTest) barrier() *startBarrier {
	_, b := x.joinNow()
	return b
}

func (x *startTest) await(o router.WatchStartOptions, done func(client.Revision, error)) {
	if o.IdleMeter != nil {
		if err := o.IdleMeter(x.watcherBytes); err != nil {
			done(o.Revisions.Newest, err)
			return
		}
	}
	x.asked = append(x.asked, done)
}

func TestMembersShareABarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := startTest{shareTest: newShareTest(t)}
		first := x.barrier()
		for range 100 {
			x.barrier()
		}
		if len(x.asked) != 1 || isOpen(x.barrier()) {
			t.Fatalf("%d barriers", len(x.asked))
		}
		if x.asked[0](10, nil); !isOpen(first) || !isOpen(x.barrier()) {
			t.Error("the barrier stays shut")
		}

		x.newest++
		watchers := x.opened
		x.barrier()
		if x.opened != watchers+1 || x.watchers[len(x.watchers)-1].position != 11 {
			t.Fatalf("no watcher tells the leaders of the start: %d", x.opened)
		}
		x.asked[1](10, nil)
		later, began := x.barrier(), time.Now()
		if isOpen(later) {
			t.Fatal("a watch has inherited an earlier start")
		}
		x.asked[2](11, &client.InvalidError{})
		if <-later.opened; time.Since(began) != router.WatchStartWaitMax {
			t.Errorf("after a refusal the barrier opens in %v", time.Since(began))
		}
	})
}

func TestBarriersStayWithinTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := startTest{shareTest: newShareTest(t)}
		x.watcherBytes = 1 << 20
		x.join(x.newest)
		var last *startBarrier
		for range 1000 {
			x.newest++
			last = x.barrier()
		}
		if open := len(x.watchers) + len(x.asked); open*x.watcherBytes > watchBudgetBytesMax || x.memory.Err() != nil {
			t.Errorf("%d watchers are open; the stream's error is %v", open, x.memory.Err())
		}
		began := time.Now()
		if <-last.opened; time.Since(began) != router.WatchStartWaitMax {
			t.Errorf("without a watcher the barrier opens in %v", time.Since(began))
		}
	})
}

// The watch has a watcher of its own, or reads its group's source.
func TestWatchAdoptsAnEarlierStart(t *testing.T) {
	for others := range 2 {
		x, stream := startTest{shareTest: newShareTest(t)}, newStreamTest(t)
		for range others {
			x.join(x.newest)
		}
		r, barrier := x.joinNow()
		stream.held.starts = []heldStart{{startBarrier: barrier, member: r.watcher.(*groupMember)}}
		stream.connection.Watches.Add(1)
		if err := stream.memory.AdmitIdle(watchBytes); err != nil {
			t.Fatal(err)
		}
		stream.add(&pb.WatchCreateRequest{WatchId: 1}, r.watcher)
		created := stream.held.responses[0]
		x.asked[0](7, nil)
		stream.releaseAnswers()
		for _, w := range slices.Clone(x.watchers) {
			w.step()
		}
		stream.serveDeliveries()
		if got := strings.Join(stream.sent, " "); got != "1[8 10]@10" || created.Header.Revision != 7 {
			t.Errorf("beside %d others: %v, then %s", others, created, got)
		}
	}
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
		start := heldStart{startBarrier: &startBarrier{opened: barrier, after: 10}, watch: &watch{closed: 10}}
		x.rpc, x.held.starts = log, []heldStart{start}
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
