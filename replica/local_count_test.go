package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// localCountTest has the shards [b,f), [f,m) and [m,z), with one key in each.
type localCountTest struct{ *transactionTest }

func newLocalCountTest(t *testing.T) localCountTest {
	h := localCountTest{newTransactionTest(t)}
	for i, key := range []string{"\x02c", "\x02g", "\x02n"} {
		h.do(h.groups[i], put(key, "v"))
		h.groups[i].settled = true
	}
	return h
}

var countedSpan = shard.Span{Start: []byte("\x02b"), End: []byte("\x02z")}

// close returns the newest revision, up to which it has closed the replicas that allow it.
func (h localCountTest) close() shard.Revision {
	newest := h.store.LocalReader().Newest()
	h.store.LocalReader().CloseUpTo(countedSpan, newest, func() {})
	h.env.Drain()
	return newest
}

func (h localCountTest) expectCount(span shard.Span, at shard.Revision, keys, walked uint64, rest string) {
	h.t.Helper()
	before := h.store.Stats().KeysWalked
	got, left := h.store.LocalReader().Count(span, at)
	if n := h.store.Stats().KeysWalked - before; got != keys || n != walked || string(left.Start[1:]) != rest {
		h.t.Errorf("at %d: %d keys before %q after a walk of %d; want %d before %q after %d",
			at, got, left.Start[1:], n, keys, rest, walked)
	}
}

func TestLocalCountWalksOnlyWhatWasWritten(t *testing.T) {
	h := newLocalCountTest(t)
	first := h.close()
	h.expectCount(countedSpan, first, 3, 3, "z")
	h.expectCount(countedSpan, first, 3, 0, "z")
	h.do(h.groups[1], put("\x02h", "v"))
	second := h.close()
	h.expectCount(countedSpan, first, 3, 1, "z") // is not remembered for later revisions
	h.expectCount(countedSpan, second, 4, 2, "z")
	h.expectCount(countedSpan, first, 3, 1, "z")
	h.expectCount(shard.Span{Start: []byte("\x02h"), End: []byte("\x02n")}, second, 1, 1, "n")
	h.expectCount(countedSpan, second, 4, 0, "z")
}

func TestLocalCountStopsAtAReplicaThatCannotServe(t *testing.T) {
	for name, change := range map[string]func(h localCountTest){
		"it lags":              func(h localCountTest) { h.groups[1].follow() },
		"it may be deposed":    func(h localCountTest) { h.groups[1].settled = false },
		"a part may write":     func(h localCountTest) { h.leavePart(h.groups[1], 1, "b", "h") },
		"a write is under way": func(h localCountTest) { h.send(target(h.groups[1].id), put("\x02h", "v")) },
	} {
		t.Run(name, func(t *testing.T) {
			h := newLocalCountTest(t)
			h.expectCount(countedSpan, h.close(), 3, 3, "z")
			change(h)
			h.env.Drain()
			h.store.cfg.Revisions.Allocate(1, func(shard.Revision, error) {})
			h.expectCount(countedSpan, h.close(), 1, 0, "f")
		})
	}
}

func TestLocalCountLeavesGapsAndCompactedRevisionsToTheRouter(t *testing.T) {
	h := newLocalCountTest(t)
	at := h.close()
	h.expectCount(shard.UserSpan(), at, 0, 0, "")
	h.expectCount(shard.Span{Start: countedSpan.Start, End: shard.UserSpan().End}, at, 3, 3, "z")
	h.expectCount(countedSpan, 0, 0, 0, "b")
	r, _ := h.store.Replica(h.groups[2].id)
	state, _ := r.State()
	state.LastRevision, state.GCThreshold = at+1, at+1
	h.groups[2].machine.InstallBegin()
	h.groups[2].machine.InstallEnd(&state)
	h.expectCount(countedSpan, at, 2, 1, "m")
}
