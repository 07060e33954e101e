package localvalues

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// node has a replica of one shard, whose log has one entry for each revision. It is also the router of one stream.
type node struct {
	router.StreamHandler
	t      *testing.T
	env    *envtest.Env
	pool   *envtest.Queue
	engine *storage.Engine
	filler *Filler
	stream *stream

	applied  uint64
	unusable bool
	got      []shard.Response
	frames   int
}

func newNode(t *testing.T) *node {
	n := &node{t: t, env: envtest.New(1)}
	var err error
	n.engine, err = storage.Open(storage.Config{Dir: "store", FS: vfs.NewMem(), Env: n.env, Simulated: true,
		Fatal: func(err error) { panic(err) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.engine.Close(); err != nil {
			t.Error(err)
		}
	})
	disk := envtest.New(2) // its steps run only when the test says so
	disk.NewQueue("pool")
	n.pool = disk.Queue("pool")
	n.filler = New(Config{Env: n.env, Engine: n.engine, Replicas: n, DiskPool: n.pool,
		Logger: slog.New(slog.DiscardHandler)})
	n.stream = &stream{StreamHandler: n, filler: n.filler, observe: func(shard.Revision) {}}
	return n
}

func (n *node) KeepsUp(shard.ID) bool { return true }

func (n *node) Await(p Position, _ shard.Revision) Progress {
	switch {
	case n.unusable:
		return Unusable
	case n.applied < p.Index:
		return Behind
	}
	return Reached
}

func (n *node) Received(frame []byte) {
	n.frames++
	if _, err := shard.DecodeResponses(frame, func(p shard.Response) { n.got = append(n.got, p) }); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) Closed(error) {}

var key = shard.UserKey([]byte("key"))

// put returns the event of the key's nth put, which has revision n.
func put(n, size int) *shard.Event {
	e := &shard.Event{EventPosition: shard.EventPosition{Revision: shard.Revision(n), Key: key},
		KeyMeta: shard.KeyMeta{CreateRevision: 1, Version: uint64(n)}, Value: bytes.Repeat([]byte{byte(n)}, size)}
	if n > 1 {
		e.Previous = put(n-1, size)
	}
	return e
}

func (n *node) apply(events ...*shard.Event) {
	b := n.engine.NewBatch()
	for _, e := range events {
		b.PutVersion(e.Key, e.Revision, storage.VersionHeader{KeyMeta: e.KeyMeta}, e.Value)
		n.applied = uint64(e.Revision)
	}
	if err := n.engine.Commit(b); err != nil {
		n.t.Fatal(err)
	}
	n.filler.Applied()
}

func (n *node) readDisk() {
	for n.pool.Step() {
	}
}

func whole(flags shard.WatchFlags, events ...*shard.Event) shard.Response {
	p := shard.Response{ID: 7, Result: shard.Result{Revision: events[len(events)-1].Revision, Found: true, Count: 3}}
	for _, e := range events {
		p.Result.Value = shard.AppendEvent(p.Result.Value, e, flags)
	}
	return p
}

func omitted(flags shard.WatchFlags, events ...*shard.Event) shard.Response {
	p := whole(flags, events...)
	p.Result.Value = Omit(nil, Position{Shard: 2, Index: uint64(p.Result.Revision), Term: 1}, events, flags)
	return p
}

var (
	busy   = shard.Response{ID: 7, Err: shard.ErrBusy}
	answer = shard.Response{Result: shard.Result{Revision: 9, Count: 1}} // of a bundle
)

func (n *node) receive(responses ...shard.Response) {
	frame := shard.BeginResponses(nil, 9)
	for i := range responses {
		frame = shard.AppendResponse(frame, &responses[i])
	}
	n.stream.Received(frame)
}

// expect checks all that the router has got since the last call.
func (n *node) expect(want ...shard.Response) {
	n.t.Helper()
	if !slices.EqualFunc(n.got, want, func(a, b shard.Response) bool {
		return bytes.Equal(shard.AppendResponse(nil, &a), shard.AppendResponse(nil, &b))
	}) {
		n.t.Fatalf("the router got %.300s, want %.300s", fmt.Sprint(n.got), fmt.Sprint(want))
	}
	n.got = nil
}

func TestResponsesAreFilledInOrder(t *testing.T) {
	for _, flags := range []shard.WatchFlags{0, shard.WatchPrevious} {
		n := newNode(t)
		events := []*shard.Event{put(1, 500), put(2, 500),
			{EventPosition: shard.EventPosition{Revision: 3, Key: key}, Previous: put(2, 500)}}
		if size := len(omitted(flags, events...).Result.Value); size > 100 {
			t.Errorf("three events without values take %d bytes", size)
		}
		n.receive(answer, omitted(flags, events...))
		n.receive(answer)
		n.apply(events[:2]...)
		n.readDisk()
		n.expect(answer)

		n.applied = 3
		n.filler.Applied()
		n.readDisk()
		n.expect(whole(flags, events...), answer)
		n.env.Advance(time.Minute)
		if stats := n.filler.Stats(); stats.Fallbacks != 0 || stats.Suspended || n.stream.heldBytes != 0 {
			t.Errorf("%+v, and %d bytes are held", stats, n.stream.heldBytes)
		}
	}
}

func TestOtherDataIsNotDelivered(t *testing.T) {
	other := put(2, 500)
	other.Value[0] = 'x'
	for name, local := range map[string][]*shard.Event{
		"a value differs":                  {put(1, 500), other},
		"a value is longer":                {put(1, 500), put(2, 501)},
		"the previous value was collected": {put(2, 500)},
		"the version is missing":           {put(1, 500), put(3, 500)},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.apply(local...)
			n.receive(omitted(shard.WatchPrevious, put(2, 500)))
			n.readDisk()
			if n.expect(busy); n.filler.Supplies(2) {
				t.Error("the next subscription would fail, too")
			}
		})
	}
}

func TestOneUnusableReplicaSuspendsNothing(t *testing.T) {
	n := newNode(t)
	n.unusable = true
	n.receive(omitted(0, put(1, 500)), answer)
	if n.expect(busy, answer); n.filler.Stats().Suspended {
		t.Error("the other replicas are not used either")
	}
}

func TestWaitIsBounded(t *testing.T) {
	for _, diskHangs := range []bool{false, true} {
		n := newNode(t)
		if diskHangs {
			n.apply(put(1, 500))
		}
		n.receive(omitted(0, put(1, 500)), answer)
		n.env.Advance(waitMax - time.Millisecond)
		n.expect()
		n.env.Advance(time.Millisecond)
		n.expect(busy, answer)
		n.readDisk()
		n.expect()
	}
}

func TestReplicaThatIsJustInTimeIsUsed(t *testing.T) {
	n := newNode(t)
	for i := 1; i < 5; i++ {
		n.receive(omitted(0, put(i, 500)))
		n.env.Advance(waitMax - time.Millisecond)
		n.apply(put(i, 500))
		n.readDisk()
		n.expect(whole(0, put(i, 500)))
	}
}

func TestHeldBytesAreBounded(t *testing.T) {
	n := newNode(t)
	n.receive(omitted(0, put(1, 500)))
	for range heldBytesMax >> 20 {
		n.expect()
		n.receive(whole(0, put(1, 1<<20)))
	}
	if len(n.got) != 1+heldBytesMax>>20 || !errors.Is(n.got[0].Err, shard.ErrBusy) {
		t.Errorf("the router got %d responses", len(n.got))
	}
}

func TestFramesAreBounded(t *testing.T) {
	n := newNode(t)
	e := put(1, batchBytesMax)
	n.apply(e)
	n.receive(omitted(0, e), omitted(0, e), omitted(0, e))
	n.readDisk()
	if n.expect(whole(0, e), whole(0, e), whole(0, e)); n.frames != 3 {
		t.Errorf("three large responses became %d frames", n.frames)
	}
}

func TestNothingFollowsTheEnd(t *testing.T) {
	n := newNode(t)
	n.apply(put(1, 500))
	n.receive(omitted(0, put(1, 500)))
	n.stream.Closed(io.EOF)
	n.readDisk()
	n.env.Advance(time.Minute)
	n.expect()
}

func TestSuspensionsGrowAndAreForgotten(t *testing.T) {
	n := newNode(t)
	lasts := func() time.Duration {
		began := n.env.Now()
		for n.filler.suspend(errLagging); !n.filler.Supplies(2); {
			n.env.Advance(time.Second)
		}
		return n.env.Now() - began
	}
	for _, seconds := range []time.Duration{5, 10, 20, 40, 80, 160, 300, 300} {
		if d := lasts(); d != seconds*time.Second {
			t.Fatalf("a suspension lasts %v, want %d s", d, seconds)
		}
	}
	n.env.Advance(suspension.Max + time.Second)
	if d := lasts(); d != suspension.Min {
		t.Errorf("after a quiet time, a suspension lasts %v", d)
	}
}

func TestOnlyALastingSlowDiskSuspends(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		own    []time.Duration
		quorum time.Duration
		want   bool
	}{
		{[]time.Duration{13 * ms, 13 * ms}, ms, true},
		{[]time.Duration{12 * ms, 12 * ms}, ms, false},
		{[]time.Duration{500 * ms, ms, 500 * ms}, ms, false},
		{[]time.Duration{400 * ms, 400 * ms}, 250 * ms, false},
	} {
		f := newNode(t).filler
		for _, own := range c.own {
			f.NoteSyncs(own, c.quorum)
		}
		if f.Stats().Suspended != c.want {
			t.Errorf("syncs of %v beside %v: suspended is %v", c.own, c.quorum, !c.want)
		}
	}
}

func TestSmallValuesAreNotOmitted(t *testing.T) {
	for _, c := range []struct {
		size  int
		flags shard.WatchFlags
		want  bool
	}{{255, 0, false}, {256, 0, true}, {127, shard.WatchPrevious, false}, {128, shard.WatchPrevious, true}} {
		if IsWorthOmitting([]*shard.Event{put(2, c.size)}, c.flags, 256) != c.want {
			t.Errorf("%+v", c)
		}
	}
	if IsWorthOmitting(nil, 0, 0) {
		t.Error("a response without events is omitted")
	}
}

const golden = "0002020106076ba99a" + "04026b65790201020000010101010000"

func TestEncoding(t *testing.T) {
	if got := fmt.Sprintf("%x", omitted(shard.WatchPrevious, put(2, 3)).Result.Value); got != golden {
		t.Errorf("got %s", got)
	}
}

func FuzzDecodeOmitted(f *testing.F) {
	f.Add(omitted(shard.WatchPrevious, put(1, 3), put(2, 3)).Result.Value)
	f.Fuzz(func(t *testing.T, b []byte) {
		o, err := decodeOmitted(b)
		if err == nil && (len(o.events) == 0 || o.bytes > shard.FrameBytesMax) {
			t.Errorf("%+v", o)
		}
		if _, plainErr := shard.DecodeEvents(nil, b); err == nil && plainErr == nil {
			t.Error("omitted values pass as empty ones")
		}
	})
}
