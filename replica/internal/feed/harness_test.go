package feed

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// harness is a hub with one shard. It is the shard's leader.
type harness struct {
	t      *testing.T
	hub    *Hub
	stream *Stream
	lastID uint64
	engine *storage.Engine

	queue, pool, leader, oracle *envtest.Queue

	questions int // calls of CloseUpTo

	reads   int   // calls of Read
	readErr error // their outcome
	padding int   // bytes before each value

	feed                            *Feed
	newest, last, closed, threshold shard.Revision
	barriers                        []*Barrier
	floor                           shard.Revision
	exclusive                       bool
	values                          map[string]*shard.Event
	events                          []shard.Event // all, with their previous values
}

func newHarness(t *testing.T, memoryBytes int) *harness {
	e := envtest.New(1)
	h := &harness{t: t, values: map[string]*shard.Event{}}
	var err error
	if h.engine, err = storage.Open(storage.Config{Dir: "store", FS: vfs.NewMem(), Env: e, Simulated: true, Fatal: func(err error) { panic(err) }}); err != nil {
		t.Fatal(err)
	}
	h.hub = NewHub(Config{Env: e, MemoryBytes: memoryBytes, Newest: func() shard.Revision { return h.last },
		Replace: func(*shard.Event) *shard.Event { return nil }, Logger: slog.New(slog.DiscardHandler),
		AskNewest: func(done func(shard.Revision, error)) {
			newest := h.newest
			h.oracle.Submit(func() { done(newest, nil) })
		}})
	e.NewQueue("leader")
	e.NewQueue("oracle")
	h.queue, h.pool, h.leader, h.oracle = e.Queue("feeds"), e.Queue("history"), e.Queue("leader"), e.Queue("oracle")
	h.hub.previousPool = h.pool
	h.stream = h.hub.NewStream()
	t.Cleanup(h.end)
	return h
}

// end closes the stream: everything that the hub holds must go.
func (h *harness) end() {
	h.stream.Close()
	h.run()
	hub := h.hub
	if s := hub.Stats(); s.Subscriptions|s.Behind|s.RingBytes != 0 || hub.mailBytes|hub.subscriptionBytes|hub.history.keptBytes|len(hub.feeds) != 0 || h.feed != nil {
		h.t.Errorf("left over: %+v", hub)
	}
	if len(hub.streams) != 0 || hub.displaced != 0 {
		h.t.Errorf("streams are left over: %+v", hub)
	}
	if r := &hub.history; hub.prefetchedBytes.Load() != 0 || r.short != (historyQueue{waiting: r.short.waiting}) || r.long != (historyQueue{waiting: r.long.waiting}) {
		h.t.Errorf("reads are left over: %+v", hub)
	}
	if err := h.engine.Close(); err != nil {
		h.t.Error(err)
	}
}

func (h *harness) run() {
	for h.queue.Step() || h.pool.Step() || h.leader.Step() || h.oracle.Step() {
	}
}

func (h *harness) Target() shard.Target { return shard.Target{} }
func (h *harness) Start(f *Feed)        { h.leader.Submit(func() { h.feed = f; h.publish(nil) }) }
func (h *harness) Stop()                { h.leader.Submit(func() { h.feed = nil }) }

func (h *harness) CloseUpTo(r shard.Revision) {
	if r > h.newest {
		h.t.Fatalf("asked to close %d, the newest revision is %d", r, h.newest)
	}
	h.questions++
	h.leader.Submit(func() { h.close(r) })
}

func (h *harness) Read(at shard.Revision, read func(*storage.View) error) error {
	if at < h.threshold {
		return &shard.CompactedError{Threshold: h.threshold}
	}
	v := h.engine.NewView()
	defer v.Close()
	h.reads++
	return cmp.Or(read(v), h.readErr)
}

func (h *harness) publish(events []shard.Event) {
	if h.feed != nil {
		h.feed.Publish(Update{Events: events, Last: h.last, Closed: h.closed, Barriers: h.barriers, Floor: h.floor, Exclusive: h.exclusive})
	}
}

func (h *harness) close(r shard.Revision) {
	h.closed = max(h.closed, r)
	h.publish(nil)
}

func key(n int) []byte { return shard.UserKey([]byte{byte('a' + n)}) }

func randomSpan(random *rand.Rand, keys int) shard.Span {
	start := random.IntN(keys)
	if random.IntN(3) == 0 {
		return shard.Span{Start: key(start), End: append(key(start), 0)}
	}
	return shard.Span{Start: key(start), End: key(start + 1 + random.IntN(keys-start))}
}

// write writes those of some keys that have only older versions. Every third write of a key is a delete.
func (h *harness) write(rev shard.Revision, keys ...int) {
	var events []shard.Event
	b := h.engine.NewBatch()
	for _, n := range keys {
		previous := h.values[string(key(n))]
		header, value := storage.VersionHeader{KeyMeta: shard.KeyMeta{}.AfterPut(rev, 0)}, fmt.Append(make([]byte, h.padding), n, rev)
		switch {
		case previous != nil && previous.Revision >= rev:
			continue
		case previous == nil || previous.Deleted():
			previous = nil
		case previous.Created():
			header.KeyMeta = previous.AfterPut(rev, 0)
		default:
			header, value = storage.VersionHeader{Tombstone: true, KeyMeta: shard.KeyMeta{Version: 1}}, nil
		}
		b.PutVersion(key(n), rev, header, value)
		e := header.Event(key(n), rev, value)
		events = append(events, e)
		e.Previous = previous
		h.values[string(e.Key)], h.events = &e, append(h.events, e)
	}
	if err := h.engine.Commit(b); err != nil {
		h.t.Fatal(err)
	}
	slices.SortFunc(h.events, shard.CompareEvents)
	h.last, h.newest = max(h.last, rev), max(h.newest, rev)
	h.publish(events)
}

// put writes and closes the next revision.
func (h *harness) put(keys ...int) {
	h.write(h.newest+1, keys...)
	h.close(h.newest)
	h.run()
}

// client checks each response of a subscription against the events that were written.
type client struct {
	h       *harness
	id      uint64
	command shard.Command

	credit, events int
	closed, wanted shard.Revision
	err            error
}

func (h *harness) subscribe(span shard.Span, after shard.Revision, flags shard.WatchFlags, credit int) *client {
	h.lastID++
	c := &client{h: h, id: h.lastID, credit: credit, closed: after,
		command: shard.Command{Start: span.Start, End: span.End, Revision: after, Watch: flags, Bytes: uint64(credit)}}
	c.err = h.stream.Subscribe(c.id, &c.command, 0, h, c.receive)
	return c
}

func (c *client) control(credit int, wanted shard.Revision) {
	c.credit, c.wanted = c.credit+credit, max(c.wanted, wanted)
	c.h.stream.Control(c.id, &shard.Command{Bytes: uint64(credit), Revision: wanted})
}

func (c *client) receive(p shard.Response) {
	t, flags := c.h.t, c.command.Watch
	if c.err != nil {
		t.Fatalf("a response after %v", c.err)
	}
	if c.err = p.Err; c.err != nil {
		return
	}
	due := slices.DeleteFunc(slices.Clone(c.h.events), func(e shard.Event) bool {
		return e.Revision <= c.command.Revision || !flags.Selects(&e) || !(shard.Span{Start: c.command.Start, End: c.command.End}).Contains(e.Key)
	})[c.events:]
	events, err := shard.DecodeEvents(nil, p.Result.Value)
	if err != nil || len(events) > len(due) {
		t.Fatalf("%d events, %d are due: %v", len(events), len(due), err)
	}
	for i, e := range events {
		if c.credit <= 0 || e.Revision > c.h.closed || !slices.Equal(shard.AppendEvent(nil, &e, shard.WatchPrevious), shard.AppendEvent(nil, &due[i], flags)) {
			t.Fatalf("with credit %d, closed up to %d: %+v, want %+v", c.credit, c.h.closed, e, due[i])
		}
		c.credit -= e.Size(flags)
	}
	closed, rest := p.Result.Revision, due[len(events):]
	if closed < c.closed || closed > max(c.h.closed, c.command.Revision) || len(rest) > 0 && rest[0].Revision <= closed {
		t.Fatalf("closed up to %d after %d; the shard up to %d; not sent: %+v", closed, c.closed, c.h.closed, rest)
	}
	c.closed, c.events = closed, c.events+len(events)
}
