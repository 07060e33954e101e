package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// hundredPuts has keys that begin with a prefix and a number.
func hundredPuts(prefix string, number int) shard.Command {
	c := shard.Command{Kind: shard.KindBatch, Op: shard.OpID{Session: 1, Sequence: uint64(number + 1)}}
	for i := range 100 {
		c.Then = append(c.Then, shard.BatchOp{Kind: shard.KindPut, Key: fmt.Appendf(nil, "\x02%s%d/%d", prefix, number, i)})
	}
	return c
}

// giveUp does what a router does when the caller of a request has left.
func (st *Stream) giveUp(t *testing.T, id uint64) {
	command := shard.AppendCommand(nil, &shard.Command{Kind: shard.KindWatchControl, Cancel: true})
	st.Execute(shard.Request{ID: id, Command: command}, func(p shard.Response) { t.Errorf("answered: %+v", p) })
}

func floodWithWrites(t *testing.T, st *Stream, count int) (answers []*answer) {
	for i := range count {
		answers = append(answers, st.send(t, target(7), hundredPuts("c", i)))
	}
	return answers
}

func (h *testStore) checkNoFlights() {
	h.t.Helper()
	if l := &h.store.flightLimit; l.flights != 0 || l.cost != 0 {
		h.t.Errorf("%d flights of cost %d are left", l.flights, l.cost)
	}
	h.checkIdle()
}

func TestBacklogOfWrites(t *testing.T) {
	h, _, g := newTestShard(t)
	st, reports := h.stream(1), 0
	st.SetPeer(overload.Peer{OnCongestion: func() { reports++ }})
	answers := floodWithWrites(t, st, 70)
	st.giveUp(t, nextRequest)
	small := st.send(t, target(7), put("\x02k", "v"))
	for _, want := range []int{1, 22} { // the first write, and then as many as fit
		h.env.Advance(time.Second)
		if got := g.apply(t); got != want {
			t.Fatalf("a batch has %d writes, want %d", got, want)
		}
	}
	if p := small.response(t); p.Err != nil || reports != 0 {
		t.Errorf("the small write: %v; %d reports of congestion after a mere pause", p.Err, reports)
	}
	g.applyAll(t)
	for i, a := range answers[:69] {
		if p := a.response(t); p.Err != nil || (i > 0 && p.Result.Revision < answers[i-1].Result.Revision) {
			t.Errorf("write %d: %v at revision %d", i, p.Err, p.Result.Revision)
		}
	}
	if err := answers[69].response(t).Err; err != shard.ErrBusy || h.read(g, get("\x02c69/0")).Result.Found {
		t.Errorf("the abandoned write was executed: %v", err)
	}
	if dropped := h.store.cfg.Overload.Dropped.Load(); reports != 1 || dropped != 1 {
		t.Errorf("%d reports of congestion, and %d dropped", reports, dropped)
	}
	h.checkNoFlights()
	h.env.Advance(2 * cancellationTime)
	if c := &h.store.cancellations; len(c.older) > 0 || c.newer != nil {
		t.Error("cancellations are kept")
	}
}

func TestBacklogAfterAnElectionIsNoCongestion(t *testing.T) {
	h, _, g := newTestShard(t)
	floodWithWrites(t, h.stream(1), 50)
	h.env.Advance(2 * time.Second)
	g.applyAll(t)
	if h.store.cfg.Overload.WasCongested(time.Hour) {
		t.Error("congestion")
	}
}

func TestWriteWaitsInTheBacklogOnlyOnce(t *testing.T) {
	h, _, g := newTestShard(t)
	answers := floodWithWrites(t, h.stream(1), 90)
	h.revisions.next = 0 // the revision of the second write is stale, so it needs another batch
	for range 4 {
		g.apply(t)
		h.env.Advance(time.Second)
	}
	if answers[1].times != 1 || answers[89].times != 0 || h.store.Stats().Reallocations != 1 {
		t.Errorf("%d answers to the repeated write, and %d to the last", answers[1].times, answers[89].times)
	}
}

func TestBacklogOfWritesEnds(t *testing.T) {
	for name, end := range map[string]func(*testStore, *fakeGroup, *Stream){
		"with the term":   func(_ *testStore, g *fakeGroup, _ *Stream) { g.lead(term + 1) },
		"with its stream": func(_ *testStore, g *fakeGroup, st *Stream) { st.Close(); g.apply(t) },
		"without revisions": func(h *testStore, g *fakeGroup, _ *Stream) {
			h.revisions.fail = shard.ErrNoRevision
			g.apply(t)
		},
	} {
		h, _, g := newTestShard(t)
		st := h.stream(1)
		answers := floodWithWrites(t, st, 50)
		g.apply(t)
		end(h, g, st)
		if a := answers[49]; a.times != 1 || a.Err == nil {
			t.Errorf("%s: %d answers: %v", name, a.times, a.Err)
		}
		g.applyAll(t)
		h.checkNoFlights()
	}
}

func TestBacklogDoesNotDelayOtherShards(t *testing.T) {
	h, _, stuck := newTestShard(t)
	_, other := h.addShard(8, "\x02m", "\x02z")
	st := h.stream(1)
	floodWithWrites(t, st, 50)
	stuck.apply(t)
	for i := range 10 {
		st.send(t, target(8), hundredPuts("n", i))
	}
	if batches := []int{other.apply(t), other.apply(t)}; !slices.Equal(batches, []int{1, 9}) {
		t.Errorf("batches of %v writes", batches)
	}
}

func TestFlightLimitFollowsTheSpeedOfTheNode(t *testing.T) {
	var now time.Duration
	l := flightLimit{now: func() time.Duration { return now }, roundTrip: new(retry.RoundTrip),
		monitor: new(overload.Monitor)}
	for _, c := range []struct{ keysPerSecond, want int }{{1_000_000, 200_000}, {50_000, 10_000}, {100, flightCostMin}} {
		for range 10 {
			b := l.begin(l.room())
			now += time.Duration(b.cost) * time.Second / time.Duration(c.keysPerSecond)
			l.end(b, true)
		}
		if got := l.room(); got < c.want*99/100 || got > c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
	l.roundTrip.Set(80 * time.Millisecond)
	if got := l.room(); got < 40_000 {
		t.Errorf("a burst between distant nodes is cut to %d keys", got)
	}
}

func TestSlowWritesAreCongestionOnlyIfAWorkerIsBusy(t *testing.T) {
	for _, busyPercent := range []time.Duration{20, 90} {
		h, _, g := newTestShard(t)
		h.store.workers.busy = func() []time.Duration { return []time.Duration{0, h.env.Now() * busyPercent / 100} }
		for range 3 {
			h.send(target(7), put("\x02k", "v"))
			h.env.Advance(time.Second)
			g.apply(t)
		}
		if got := h.store.cfg.Overload.WasCongested(time.Second); got != (busyPercent > 50) {
			t.Errorf("%d%% busy: %v", busyPercent, got)
		}
	}
}

func TestBacklogOfReads(t *testing.T) {
	batch := shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindGet, Key: []byte("\x02k")}}}
	for _, c := range []shard.Command{scan("\x02b", "\x02m"), get("\x02k"), batch} {
		pool := envtest.New(1)
		h, _, g := newTestShard(t, func(c *Config) { c.DiskPool, c.ScanPool = pool, pool })
		pool.Drain()
		flood := h.stream(1)
		light, _ := h.store.OpenStream(2, 1, false)
		var patient *answer
		for range 500 {
			patient = flood.send(t, target(7), c)
		}
		abandoned := flood.send(t, target(7), c)
		flood.giveUp(t, nextRequest)
		bystander := light.send(t, target(7), c)
		g.confirm(nil)
		h.env.Jump(2 * time.Second)
		for bystander.times == 0 && pool.StepQueued() {
		}
		patient.pending(t)
		pool.Drain()
		for i, a := range []*answer{bystander, patient, abandoned} {
			if err := a.response(t).Err; err != []error{nil, nil, shard.ErrBusy}[i] {
				t.Errorf("%s %d: %v", c.Kind.Name(), i, err)
			}
		}
		if !h.store.cfg.Overload.WasCongested(time.Second) {
			t.Errorf("%s: no congestion", c.Kind.Name())
		}
		h.checkIdle()
	}
}

// hangingShards counts the batches that begin, and lets them hang.
type hangingShards struct {
	Shards
	begun int
}

func (s *hangingShards) Locate([]shard.KeyRange, time.Duration, func([]shard.Span, error)) { s.begun++ }

func TestBatchesOverSeveralShardsWaitBeforeTheyBegin(t *testing.T) {
	for _, kind := range []shard.Kind{shard.KindPut, shard.KindGet} {
		shards := new(hangingShards)
		h, _, _ := newTestShard(t, func(c *Config) { c.Shards = shards })
		st := h.stream(1)
		send := func(number, keys int) *answer {
			c := hundredPuts("c", number)
			c.Then = append(c.Then[:keys-1], shard.BatchOp{Key: []byte("\x02x")})
			for i := range c.Then {
				c.Then[i].Kind = kind
			}
			return st.send(t, target(7), c)
		}
		var last *answer
		for i := range 100 {
			last = send(i, 100)
		}
		st.giveUp(t, nextRequest)
		send(100, 2)
		if shards.begun != 42 {
			t.Errorf("%d have begun, want 41 and the small one", shards.begun)
		}
		h.env.Advance(time.Second)
		if err := last.response(t).Err; err != shard.ErrBusy || shards.begun != 100 {
			t.Errorf("%d have begun beside those that hang; the abandoned one: %v", shards.begun, err)
		}
	}
}
