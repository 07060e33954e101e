package etcdapi

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

// streamTest plays the goroutine of a stream, its client and its watchers. The newest revision is 10.
type streamTest struct {
	pb.Watch_WatchServer
	*watchStream
	t    *testing.T
	sent []string
}

type fakeWatcher struct {
	done    deliverFunc
	wanted  client.Revision
	planned [][]client.Revision // deliveries that follow at once: the closed revision, and those of the events
}

func (w *fakeWatcher) next(done deliverFunc) {
	if w.done = done; len(w.planned) > 0 {
		d := w.planned[0]
		w.planned = w.planned[1:]
		w.deliver(d[0], d[1:]...)
	}
}

func (w *fakeWatcher) RequestProgressTo(r client.Revision) { w.wanted = r }
func (w *fakeWatcher) Close()                              {}

const watchBudgetBytesMax = 256 << 20

func watchReservation(budgetBytes int) *admission.EvictableReservation {
	connection := admission.NewBudget(0).WithSlot(12*watchResponseBytes, noMoreMemory).Connection(context.Background())
	return admission.NewEvictingBudget(budgetBytes).NewReservation(connection, func(error) {})
}

func newStreamTest(t *testing.T) *streamTest {
	memory := watchReservation(watchBudgetBytesMax)
	s, x := New(nodeConfig(t)), &streamTest{t: t}
	s.watchBudget = memory.Budget()
	x.watchStream = s.newWatchStream(authn.NewContext(t.Context(), authn.Trusted), memory, x)
	x.known.Newest = 10
	t.Cleanup(func() {
		if memory.Bytes() != len(x.watches)*watchBytes || x.connection.Watches.Load() != int64(len(x.watches)) {
			t.Errorf("%d watches hold %d bytes and count as %d", len(x.watches), memory.Bytes(), x.connection.Watches.Load())
		}
	})
	return x
}

// SendMsg notes a response as ID[revisions of events]@revision, with + for a fragment.
func (x *streamTest) SendMsg(message any) error {
	res := decodeWatchResponse(x.t, message.(proto.Message))
	var revisions []int64
	for _, e := range res.Events {
		revisions = append(revisions, e.Kv.ModRevision)
	}
	if res.CompactRevision != 0 {
		x.sent = append(x.sent, fmt.Sprintf("%d compacted at %d", res.WatchId, res.CompactRevision))
	}
	if !res.Created && !res.Canceled {
		x.sent = append(x.sent, fmt.Sprintf("%d%v@%d%s", res.WatchId, revisions, res.Header.Revision, map[bool]string{true: "+"}[res.Fragment]))
	}
	return nil
}

func (x *streamTest) watch(q *pb.WatchCreateRequest) *fakeWatcher {
	w := new(fakeWatcher)
	x.connection.Watches.Add(1)
	_ = x.memory.AdmitIdle(watchBytes)
	x.add(q, w)
	return w
}

// deliver delivers events of which two fit a response.
func (w *fakeWatcher) deliver(closed client.Revision, events ...client.Revision) {
	var list eventList
	for _, r := range events {
		list.events = append(list.events, client.Event{KeyValue: client.KeyValue{Revision: r, Value: make([]byte, watchResponseBytes/3)}})
	}
	done := w.done
	w.done = nil
	done(list, closed, nil)
}

func (x *streamTest) expect(want string) {
	x.t.Helper()
	x.serveDeliveries()
	x.answerProgress()
	if got := strings.Join(x.sent, " "); got != want {
		x.t.Fatalf("sent %q, want %q", got, want)
	}
	x.sent = nil
}

// beginRoundOfTwo returns two watches in a round, of which the first one has passed the target.
func beginRoundOfTwo(t *testing.T) (x *streamTest, fast, slow *fakeWatcher) {
	x = newStreamTest(t)
	fast, slow = x.watch(&pb.WatchCreateRequest{StartRevision: 1}), x.watch(&pb.WatchCreateRequest{StartRevision: 1})
	x.progress.requested = true
	x.expect("")
	fast.deliver(12, 10, 11)
	x.expect("0[10 11]@11")
	return x, fast, slow
}

func TestProgressOfOneWatchFollowsItsEvents(t *testing.T) {
	x := newStreamTest(t)
	w := x.watch(&pb.WatchCreateRequest{StartRevision: 1})
	x.progress.requested = true
	x.expect("")
	w.deliver(9, 9)
	x.expect("0[9]@9")
	w.deliver(14, 10, 13)
	x.expect("0[10 13]@13 -1[]@13")
}

func TestProgressComesBetweenTheEventsOfAllWatches(t *testing.T) {
	x, _, slow := beginRoundOfTwo(t)
	late := x.watch(&pb.WatchCreateRequest{StartRevision: 5})
	slow.deliver(slow.wanted, 3)
	x.expect("1[3]@3")
	late.deliver(late.wanted)
	x.expect("")
	slow.deliver(slow.wanted)
	late.deliver(late.wanted)
	x.expect("-1[]@11")
}

func TestOvertakenWatchesGetTheirOwnProgress(t *testing.T) {
	x, fast, slow := beginRoundOfTwo(t)
	for round, next := 1, client.Revision(13); round <= roundsMax; round, next = round+1, next+1 {
		want := fmt.Sprintf("0[%d]@%[1]d", next)
		fast.deliver(next, next)
		x.expect(want)
		own := slow.wanted
		slow.deliver(own)
		x.serveDeliveries()
		x.answerProgress()
		slices.Sort(x.sent)
		if want = ""; round == overtakenMax {
			want = fmt.Sprintf("0[]@%d 1[]@%d", next, own)
		}
		x.expect(want)
	}
	if x.progress.target != 0 {
		t.Error("the rounds of one request do not end")
	}
}

func TestCancelledWatchIsNotWaitedForAndGetsNothing(t *testing.T) {
	x, _, slow := beginRoundOfTwo(t)
	slow.deliver(3, 3)
	x.cancel(x.watches[1], 0)
	x.expect("-1[]@11")
}

func TestNoProgressBeforeTheStartOfAWatch(t *testing.T) {
	x := newStreamTest(t)
	w := x.watch(&pb.WatchCreateRequest{StartRevision: 11, ProgressNotify: true})
	for _, want := range []string{"", "0[]@11 -1[]@11"} {
		x.progress.requested, x.watches[0].notify = true, notifyDue
		x.expect("")
		w.deliver(w.wanted)
		x.expect(want)
		x.known.Newest++
	}
}

func TestMoreStreamsEndTheirIntervalsAtNoMoreMoments(t *testing.T) {
	for _, streams := range []time.Duration{100, 1000} {
		moments := map[int64]bool{}
		for i := range streams {
			now := time.Unix(0, 0).Add(i * notifyInterval / streams)
			end := now.Add(untilIntervalEnds(now, notifyInterval))
			moments[end.UnixNano()%int64(notifyInterval)] = true
			late := end.Add(time.Millisecond)
			if next := late.Add(untilIntervalEnds(late, notifyInterval)); next.Sub(end) != notifyInterval {
				t.Fatalf("the second interval lasts %v", next.Sub(end))
			}
		}
		if len(moments) != notifyPhases {
			t.Errorf("%d streams ask at %d moments", streams, len(moments))
		}
	}
}

func TestOnlyFragmentsDivideARevision(t *testing.T) {
	x := newStreamTest(t)
	x.watch(&pb.WatchCreateRequest{StartRevision: 1, WatchId: 1}).deliver(9, 1, 2, 2, 2, 3, 4)
	x.expect("1[1]@1 1[2 2 2]@2 1[3 4]@4")
	x.watch(&pb.WatchCreateRequest{})
	x.watch(&pb.WatchCreateRequest{StartRevision: 1, Fragment: true}).deliver(9, 1, 2, 2, 2, 3, 4)
	x.expect("2[1 2]@2+ 2[2 2]@2 2[3 4]@4")
	x.watch(&pb.WatchCreateRequest{StartRevision: 1, Fragment: true}).deliver(9, 2, 2, 2, 3)
	x.expect("3[2 2]@2+ 3[2]@2 3[3]@3")
}

func TestNoEventAfterTheStartLosesItsPreviousValue(t *testing.T) {
	for _, c := range []struct {
		start  int64
		prevKV bool
		event  client.Revision
		want   string
	}{
		{3, true, 5, "0 compacted at 5"},
		{3, false, 5, "0[5]@5"},
		{3, true, 6, "0[6]@6"},
		{3, true, 3, "0[3]@3"},
		{5, true, 5, "0[5]@5"},
	} {
		x := newStreamTest(t)
		x.known.Compacted = 5
		x.watch(&pb.WatchCreateRequest{StartRevision: c.start, PrevKv: c.prevKV}).deliver(c.event, c.event)
		x.expect(c.want)
	}
}

func TestALimitThatAWatchMeetsLaterCancelsOnlyThatWatch(t *testing.T) {
	for _, refusal := range []error{admission.ErrTooManyWatches, shard.InputWatch.Invalidf("is one too many")} {
		x := newStreamTest(t)
		kept, refused := x.watch(&pb.WatchCreateRequest{}), x.watch(&pb.WatchCreateRequest{})
		resumed := x.watch(&pb.WatchCreateRequest{StartRevision: 4})
		refused.done(eventList{}, 0, &client.OpError{Op: "watch", Err: refusal})
		resumed.done(eventList{}, 0, &client.OpError{Op: "watch", Err: refusal})
		kept.deliver(11, 11)
		x.expect("1 compacted at 11 2 compacted at 4 0[11]@11")
		if len(x.watches) != 1 {
			t.Errorf("%d watches are left after %v", len(x.watches), refusal)
		}
	}
}

func TestClientsResumeAfterAnInvalidRequestOfTheNode(t *testing.T) {
	x := newStreamTest(t)
	x.watch(&pb.WatchCreateRequest{}).done(eventList{}, 0, &client.InvalidError{Field: "stream"})
	if x.expect(""); status.Code(context.Cause(x.ctx)) != codes.Unavailable {
		t.Errorf("the stream ends with %v", context.Cause(x.ctx))
	}
}

func TestIdleWatchesAreNotCountedAsEvents(t *testing.T) {
	x := newStreamTest(t)
	x.watch(&pb.WatchCreateRequest{})
	var opened client.WatchOptions
	open := func(_ context.Context, o client.WatchOptions) (clientWatcher, error) {
		opened = o
		return new(clusterWatcher), nil
	}
	groups := newWatchGroups()
	cfg := memberConfig{memory: x.memory, open: open, bufferBytes: watchBufferBytesMax}
	if _, err := groups.join(watchGroupKey{start: "idle"}, 1, 1, cfg); err != nil {
		t.Fatal(err)
	}
	const idleBytes = watchBudgetBytesMax - watchBufferBytesMax
	defer opened.IdleMeter(-idleBytes)
	if err := opened.IdleMeter(idleBytes); err != nil || x.memory.EventBytes() != 0 {
		t.Fatalf("%d bytes count as events: %v", x.memory.EventBytes(), err)
	}
	_, err := groups.join(watchGroupKey{start: "active"}, 1, 1, cfg)
	if err != nil || !x.memory.HasRoom(2*opened.BufferBytes) {
		t.Errorf("there is no room for a delivery and a buffer of %d bytes: %v", opened.BufferBytes, err)
	}
}

func TestProgressRequestAsksShardsAndOracleAtOnce(t *testing.T) {
	x := newStreamTest(t)
	oracle := make(chan client.Revision)
	x.cfg.NewestRevision = func(context.Context) (client.Revision, error) { return <-oracle, nil }
	known := x.cfg.LocalReader.Newest()
	x.known.Newest = known
	w := x.watch(&pb.WatchCreateRequest{StartRevision: 1})
	if x.askNewest(forRequest); w.wanted != known {
		t.Fatalf("before the oracle's answer the watch is asked for %d", w.wanted)
	}
	w.deliver(known)
	x.expect("")
	oracle <- known + 5 // the node lags
	x.newestAnswered(<-x.newest.answer)
	x.expect("")
	w.deliver(w.wanted)
	x.expect(fmt.Sprintf("-1[]@%d", known+5))
}
