package replica

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// testShards is the Shards of a store that leads all shards. Like a router, it learns of a split when a
// shard refuses a command.
type testShards struct {
	h     *testStore
	known []shard.Span
}

func (x *testShards) Locate(keys []shard.KeyRange, _ time.Duration, done func([]shard.Span, error)) {
	var spans []shard.Span
	for _, s := range x.known {
		for _, k := range keys {
			if end := k.End; end == nil && s.Contains(k.Start) || end != nil && s.Overlaps(shard.Span{Start: k.Start, End: end}) {
				spans = append(spans, s)
				break
			}
		}
	}
	x.h.env.Submit(func() { done(spans, nil) })
}

func (x *testShards) Do(c shard.Command, _ time.Duration, done func(shard.Result, error)) (cancel func()) {
	x.known = nil
	for _, r := range x.h.store.Replicas() {
		x.known = append(x.known, r.descriptor.Load().Span)
	}
	to := x.h.store.replicas.covering(&c).shardID
	x.h.store.ExecuteTrusted(request(target(to), c), func(p shard.Response) {
		if errors.Is(p.Err, shard.ErrBusy) {
			x.h.env.AfterFunc(time.Millisecond, x.h.env, func() { x.Do(c, 0, done) })
			return
		}
		done(p.Result.Clone(), p.Err)
	})
	return func() {}
}

// transactionStore has the shards 7 to 9, from b to m, q and t.
type transactionStore struct {
	*testStore
	shards testShards
	groups []*fakeGroup
}

// leastJitter makes the random pause after a conflict take 4 ns.
type leastJitter struct{ env.Env }

func (leastJitter) Uint64() uint64 { return 4 }

func newTransactionStore(t testing.TB, adjust ...func(*Config)) *transactionStore {
	x := new(transactionStore)
	adjust = append(adjust, func(cfg *Config) { cfg.Shards, cfg.Env = &x.shards, leastJitter{cfg.Env} })
	x.testStore = newTestStore(t, adjust...)
	x.shards.h = x.testStore
	for i, bounds := range [...][2]string{{"\x02b", "\x02m"}, {"\x02m", "\x02q"}, {"\x02q", "\x02t"}} {
		r, g := x.addShard(shard.ID(7+i), bounds[0], bounds[1])
		x.groups = append(x.groups, g)
		x.shards.known = append(x.shards.known, r.descriptor.Load().Span)
	}
	return x
}

// settle lets a moment pass in which all groups apply what is proposed. It is too short for a pause.
func (x *transactionStore) settle() {
	for range 50 {
		x.env.Advance(100)
		for _, g := range x.groups {
			g.applyAll(x.t)
			g.confirm(nil)
		}
	}
}

// A route that is older than a split is corrected, although this node leads the new shards and needs no route
// to reach them.
func TestTransactionCorrectsAnOldRoute(t *testing.T) {
	x := newTransactionStore(t)
	x.shards.known = []shard.Span{x.shards.known[0], {Start: []byte("\x02m"), End: []byte("\x02t")}}
	a := x.send(target(7), batchOf("\x02c", "\x02n", "\x02r"))
	x.settle()
	if p := a.response(t); p.Err != nil || p.Result.Revision == 0 {
		t.Errorf("%+v", p)
	}
	x.checkIdle()
}

// part returns the command that leaves a part of a transaction that writes some keys.
func part(attempt uint64, keys ...string) shard.Command {
	c := batchOf(keys...)
	id := shard.AttemptID{Counter: attempt, Node: 2, Incarnation: 1}
	c.Kind, c.Transaction = shard.KindPrepare, &shard.Transaction{Attempt: id, Age: id, Anchor: []byte("\x02c"), Op: shard.OpID{Session: 9, Sequence: attempt}}
	return c
}

func endPart(attempt uint64, key string, revision shard.Revision) shard.Command {
	return shard.Command{Kind: shard.KindResolve, Key: []byte(key), Revision: revision,
		Transaction: &shard.Transaction{Attempt: shard.AttemptID{Counter: attempt, Node: 2, Incarnation: 1}, Held: true}}
}

// eagerPool runs its steps at once while it is eager, as another processor may.
type eagerPool struct {
	*envtest.Env
	eager bool
}

func (p *eagerPool) Submit(step func()) {
	if p.eager {
		step()
		return
	}
	p.Env.Submit(step)
}

// A scan that has waited for a part sees what that has written, although it goes on before all of the new state is
// published.
func TestScanSeesThePartThatItHasWaitedFor(t *testing.T) {
	pool := new(eagerPool)
	h := newTestStore(t, func(cfg *Config) {
		pool.Env = cfg.Env.(*envtest.Env)
		cfg.DiskPool, cfg.ScanPool = pool, pool
	})
	_, g := h.addShard(8, "\x02m", "\x02q")
	h.send(target(8), part(1, "\x02n"))
	g.apply(t)
	a := h.send(target(8), scan("\x02m", "\x02q"))
	g.confirm(nil)
	h.env.Drain()
	a.pending(t)
	h.send(target(8), endPart(1, "\x02n", 7))
	pool.eager = true
	g.apply(t)
	if p := a.response(t); p.Err != nil || len(p.Result.Rows) != 1 || p.Result.Revision != 7 {
		t.Errorf("%+v", p)
	}
	h.checkIdle()
}

// A write that a part blocks is refused at once if its term has ended since.
func TestBlockedWriteOfAnEndedTerm(t *testing.T) {
	h := newTestStore(t)
	_, g := h.addShard(8, "\x02m", "\x02q")
	h.send(target(8), part(1, "\x02n"))
	a := h.send(target(8), put("\x02n", "v")) // proposed before the part exists
	g.apply(t)
	a.pending(t)
	g.machine.LeaderChanged(raftgroup.Leadership{Term: term + 1, Leader: 2, Node: 2})
	h.env.Drain()
	if got := describe(a.response(t).Err); got != "not leader 8: replica 2 on node 2 (node2:7400) in term 6" {
		t.Error(got)
	}
	h.checkIdle()
}

// A marked attempt has to find out what an earlier attempt has done, whose parts may be what it meets.
func TestMarkedAttemptWaitsForTheOutcome(t *testing.T) {
	x := newTransactionStore(t)
	x.revisions.next = 7
	x.send(target(8), part(0, "\x02n"))
	x.send(target(9), part(0, "\x02r"))
	x.settle()
	c := batchOf("\x02c", "\x02n", "\x02r")
	c.Op, c.Retry = shard.OpID{Session: 9}, true
	a := x.send(target(7), c)
	x.settle()
	a.pending(t)
	x.send(target(8), endPart(0, "\x02n", 7))
	x.send(target(9), endPart(0, "\x02r", 7))
	x.settle()
	if p := a.response(t); p.Err != nil || p.Result.Revision != 7 || !p.Result.Found {
		t.Errorf("%+v", p)
	}
	x.checkIdle()
}

// The state is looked at again if a part is published while it is being looked at.
func TestPartPublishedDuringALook(t *testing.T) {
	h := newTestStore(t)
	r, _ := h.addShard(8, "\x02m", "\x02q")
	idle, _ := r.State()
	busy := idle
	p := part(1, "\x02n")
	busy.Parts = []*shard.Part{shard.NewPart(&p, 0, true)}
	for range 1000 {
		r.published, r.resolver.armed = idle, true
		r.resolver.mu.Lock() // the look comes to it before or after it has read the state
		var looked sync.WaitGroup
		looked.Go(r.resolver.look)
		for range 10 {
			runtime.Gosched()
		}
		r.publishedMu.Lock()
		r.published = busy
		r.publishedMu.Unlock()
		r.resolver.mu.Unlock()
		r.resolver.statePublished(&idle, &busy)
		looked.Wait()
		if !r.resolver.armed {
			t.Fatal("a part is forgotten")
		}
	}
}

// The ranges of a transaction are walked before they are proposed, also those in the shard that decides.
func TestTransactionWithAWideRange(t *testing.T) {
	x := newTransactionStore(t)
	x.putOldKeys(shard.DeleteRangeVersionsMax+1, false) // in the first shard
	wide := batchOf("\x02n")
	wide.Then = append([]shard.BatchOp{{Kind: shard.KindDeleteRange, Key: []byte("\x02b"), End: []byte("\x02m")}}, wide.Then...)
	elsewhere := batchOf("\x02n")
	elsewhere.Then = append(elsewhere.Then, wide.Then[0])
	// A part that only deletes a range has a lower limit, beyond which a large delete takes over.
	for id, c := range map[shard.ID]shard.Command{7: wide, 8: elsewhere} {
		a := x.send(target(id), c)
		x.settle()
		if p := a.response(t); shard.RefusedInput(p.Err) != shard.InputBatch {
			t.Errorf("shard %d, with a sole delete: %+v", id, p)
		}
	}
	beside := []shard.BatchOp{{Kind: shard.KindGet, Key: []byte("\x02c")}}
	wide.Then, elsewhere.Then = append(wide.Then, beside...), append(elsewhere.Then, beside...)
	for id, c := range map[shard.ID]shard.Command{7: wide, 8: elsewhere} {
		for _, marked := range []bool{false, true} {
			c.Retry = marked
			a := x.send(target(id), c)
			x.settle()
			want := error(shard.ErrRangeTooWide)
			if marked {
				want = shard.ErrUndetermined // an earlier attempt may have been carried out
			}
			if p := a.response(t); !errors.Is(p.Err, want) {
				t.Errorf("shard %d, marked %v: %+v", id, marked, p)
			}
		}
	}
	x.checkIdle()
}

// The shards together return no more than one shard may.
func TestReadsOfSeveralShardsAreBounded(t *testing.T) {
	x := newTransactionStore(t)
	value := string(make([]byte, shard.PageBytesMax/2))
	x.write(x.groups[0], "\x02c", value)
	x.write(x.groups[1], "\x02n", value)
	gets := shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindGet, Key: []byte("\x02c")}, {Kind: shard.KindGet, Key: []byte("\x02n")}}}
	a := x.send(target(7), gets)
	x.settle()
	if p := a.response(t); p.Err != nil || len(p.Result.Results[1].Value) != len(value) {
		t.Error(p.Err)
	}
	x.write(x.groups[1], "\x02n", value+"1")
	a = x.send(target(7), gets)
	x.settle()
	if p := a.response(t); describe(p.Err) != "invalid batch" {
		t.Error(p.Err)
	}
	x.checkIdle()
}

// The first write of a cluster has revision 1. Its later attempt evaluates the state before that.
func TestFirstWriteIsRepeated(t *testing.T) {
	x := newTransactionStore(t)
	c := batchOf("\x02c", "\x02n")
	c.Op = shard.OpID{Session: 1, Sequence: 1}
	c.Compares = []shard.Compare{{Kind: shard.CompareAbsent, Key: []byte("\x02n")}}
	for range 2 {
		a := x.send(target(7), c)
		x.settle()
		x.env.Advance(time.Second) // the parts end
		x.settle()
		if p := a.response(t); p.Err != nil || p.Result.Revision != 1 || !p.Result.Found {
			t.Errorf("%+v", p)
		}
		c.Retry = true
	}
	x.checkIdle()
}

// A transaction that a split refuses holds no parts in other shards, whose splits would wait for it.
func TestSplitsDoNotWaitForEachOther(t *testing.T) {
	x := newTransactionStore(t)
	splitting, _ := x.store.Replica(8)
	other, _ := x.store.Replica(9)
	splitting.draining.Store(true)
	a := x.send(target(7), batchOf("\x02c", "\x02n", "\x02r"))
	x.settle()
	a.pending(t)
	if s, _ := other.State(); len(s.Parts) != 0 {
		t.Errorf("%d parts", len(s.Parts))
	}
	splitting.draining.Store(false)
	x.settle()
	if p := a.response(t); p.Err != nil || p.Result.Revision == 0 {
		t.Errorf("%+v", p)
	}
	x.checkIdle()
}

// A prepare whose answer was lost gets it when it is repeated, also if the shard waits to be split.
func TestPrepareIsRepeated(t *testing.T) {
	h := newTestStore(t)
	r, g := h.addShard(8, "\x02m", "\x02q")
	for _, splitting := range []bool{false, false, true} {
		r.draining.Store(splitting)
		a := h.send(target(8), part(1, "\x02n"))
		h.env.Drain()
		g.apply(t)
		if p := a.response(t); p.Err != nil {
			t.Error(p.Err)
		}
	}
	h.checkIdle()
}

// A shard's answer is not kept if the batch has too much from others.
func TestAnswersOfSharesAreBounded(t *testing.T) {
	var bytes atomic.Int64
	share := shard.Share{Then: []shard.BatchOp{{Kind: shard.KindGet, Key: []byte("\x02k")}}}
	full := shard.Result{Results: []shard.Result{{Found: true, Value: make([]byte, shard.PageBytesMax)}}}
	for i := range answersBytesMax/shard.PageBytesMax + 1 {
		var a shareAnswer
		a.take(share, full, nil, &bytes)
		if refused := isFinal(a.err); !a.known || refused != (i == answersBytesMax/shard.PageBytesMax) {
			t.Errorf("answer %d: %v", i, a.err)
		}
	}
}
