package driver

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/metatest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/shardevent"
)

type writerTest struct {
	*EventWriter[shardevent.Event]
	t        *testing.T
	env      *envtest.Env
	kv       *metatest.KV
	catalog  *catalog.Catalog
	mayStore bool
	splits   shard.ID
}

func newWriterTest(t *testing.T) *writerTest {
	f := &writerTest{t: t, env: envtest.New(3), mayStore: true}
	queue := f.env.NewQueue("node")
	f.kv = metatest.NewKV(f.env, 4*time.Millisecond)
	f.catalog = catalog.New(f.kv, f.env, queue)
	f.EventWriter = NewEventWriter(EventWriterConfig[shardevent.Event]{Env: f.env, Queue: queue,
		Catalog: f.catalog, Ring: catalog.ShardEvents,
		MayStore: func() bool { return f.mayStore }, UnixNow: func() uint64 { return 1.8e9 }})
	return f
}

// split adds splits, whose right shards count from 1.
func (f *writerTest) split(count int, pause time.Duration) {
	for range count {
		f.splits++
		right := shard.Descriptor{ID: f.splits, Span: shard.Span{Start: fmt.Appendf(nil, "\x02orders/%08d", f.splits)}}
		f.Add(shardevent.OfBoundary(shardevent.Split, 2, &right))
		f.env.Advance(pause)
	}
}

// expectStored waits a minute, and expects all splits from first on, in order.
func (f *writerTest) expectStored(first shard.ID) {
	f.t.Helper()
	f.env.Advance(time.Minute)
	var stored catalog.StoredEvents
	f.catalog.ListEvents(func(s catalog.StoredEvents, _ error) { stored = s })
	f.env.Advance(time.Minute)
	if len(stored.Events) != int(f.splits-first+1) || len(f.Unstored()) > 0 {
		f.t.Fatalf("%d of %d events are stored, and %d wait", len(stored.Events), f.splits, len(f.Unstored()))
	}
	for i, e := range stored.Events {
		if e.Right != first+shard.ID(i) || e.Unix != 1.8e9 {
			f.t.Fatalf("event %d is %v", i, e)
		}
	}
}

func TestFewEventsAreStoredWithoutDelay(t *testing.T) {
	f := newWriterTest(t)
	for range partialBatchBurst {
		if f.split(1, 2*gatherDelay); len(f.Unstored()) > 0 {
			t.Fatalf("split %d waits", f.splits)
		}
	}
	f.expectStored(1)
}

func TestTenThousandSplitsTakeFewCommands(t *testing.T) {
	for _, pause := range []time.Duration{0, 10 * time.Millisecond} {
		f := newWriterTest(t)
		f.split(10_000, pause)
		f.expectStored(1)
		if f.kv.Commands > 1000 || f.kv.OutstandingMax > 1 {
			t.Errorf("with a pause of %v: %d commands, %d at once", pause, f.kv.Commands, f.kv.OutstandingMax)
		}
	}
}

func TestEventsWaitForTheClusterVersion(t *testing.T) {
	f := newWriterTest(t)
	f.mayStore = false
	f.split(3, time.Minute)
	if f.kv.Commands > 0 || len(f.Unstored()) != 3 {
		t.Fatalf("%d commands, and %d events wait", f.kv.Commands, len(f.Unstored()))
	}
	f.mayStore = true
	f.expectStored(1)
}

func TestNewestEventsOutlastAnUnavailableMetaShard(t *testing.T) {
	f := newWriterTest(t)
	f.kv.Fault = func(*shard.Command) (error, bool) { return shard.ErrUnavailable, false }
	f.split(unstoredEventsMax+100, 0)
	f.env.Advance(time.Hour)
	f.kv.Fault = nil
	f.expectStored(101)
}

func TestEventsThatAreDroppedInFlightTakeNoOthersAlong(t *testing.T) {
	f := newWriterTest(t)
	f.split(1, gatherDelay+time.Millisecond)
	f.split(unstoredEventsMax, 0)
	f.expectStored(1)
}
