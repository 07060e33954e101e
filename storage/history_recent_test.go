package storage

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// putKeys writes n keys with a prefix at one revision.
func putKeys(t *testing.T, e *Engine, prefix string, n int, rev shard.Revision) {
	commit(t, e, func(b *Batch) {
		for i := range n {
			h := VersionHeader{KeyMeta: shard.KeyMeta{}.AfterPut(rev, 0)}
			b.PutVersion(userKey(fmt.Sprintf("%s%06d", prefix, i)), rev, h, nil)
		}
	})
}

func queryFrom(span shard.Span, from shard.Revision) historyQuery {
	return historyQuery{span: span, from: shard.EventPosition{Revision: from}, upTo: 1 << 30, bytesMax: 1 << 24,
		positionsMax: math.MaxInt, stepsMax: math.MaxInt}
}

func positionsOf(h History) (all []string) {
	for ; h.Len() > 0; h = h.From(1) {
		all = append(all, fmt.Sprintf("%d %s", h.First().Revision, h.First().Key))
	}
	return all
}

func TestRecentHistoryTakesNoStepsForOtherKeysOfItsSpan(t *testing.T) {
	for _, keys := range []int{5000, 50000} {
		e := open(t, Config{})
		putKeys(t, e, "k", keys, 1)
		putKeys(t, e, "k", 20, 2)
		v, q := e.NewView(), queryFrom(shard.UserSpan(), 2)
		q.stepsMax = 200
		if h, err := v.listHistory(q); err != nil || h.Len() != 20 {
			t.Errorf("among %d keys: %d of 20 events within 200 steps: %v", keys, h.Len(), err)
		}
		must(v.Close())
	}
}

func TestShortHistoryGivesUp(t *testing.T) {
	e := open(t, Config{})
	putKeys(t, e, "k", 2*shortStepsMax, 1)
	putKeys(t, e, "k", shortPositionsMax, 2)
	isShort := func(from shard.Revision) bool {
		v := e.NewView()
		defer v.Close()
		_, short, err := v.ListShortHistory(shard.UserSpan(), shard.EventPosition{Revision: from}, 2, 1<<20)
		must(err)
		return short
	}
	if isShort(1) || !isShort(2) {
		t.Errorf("the long history is short: %v; the short one: %v", isShort(1), isShort(2))
	}
	if e.dead.forget(shard.UserSpan(), 0); isShort(2) {
		t.Error("a history is short although it takes a pass over all keys")
	}
}

// Whatever changes the engine, a list has the versions that a pass over the span finds in the same view.
func TestRecentHistoryAgreesWithTheSpan(t *testing.T) {
	span := shard.UserSpan()
	snapshot := func(e *Engine) *Import {
		source := open(t, Config{})
		commit(t, source, func(b *Batch) { b.PutInitialReplica(1, testState(7, span)) })
		putKeys(t, source, "s", 3, 8)
		return receive(t, e, 7, 1, export(t, source, 7))
	}
	for name, change := range map[string]func(e *Engine){
		"writes":                  func(e *Engine) { putKeys(t, e, "k", 5, 9) },
		"a write below the last":  func(e *Engine) { putKeys(t, e, "late", 5, 3) },
		"a version written again": func(e *Engine) { putKeys(t, e, "k", 2, 5) },
		"more than the log holds": func(e *Engine) { putKeys(t, e, "many", 40000, 6) },
		"a deleted span":          func(e *Engine) { commit(t, e, func(b *Batch) { b.DeleteSpan(span) }) },
		"an ingested snapshot":    func(e *Engine) { must(snapshot(e).Install(span)) },
		"a small snapshot": func(e *Engine) {
			i := snapshot(e)
			commit(t, e, func(b *Batch) { must(i.StageInstall(b, span)) })
		},
		"collected garbage": func(e *Engine) { collectUpTo(t, e, 4, 100) },
		"a range of garbage": func(e *Engine) {
			collectUpTo(t, e, 5, 1)
		},
	} {
		e := open(t, Config{MemoryBytes: memoryBytesMin})
		for rev := range shard.Revision(5) {
			putKeys(t, e, "k", 3, rev+1)
		}
		older := e.NewView()
		change(e)
		for i, v := range []*View{older, e.NewView()} {
			for from := range shard.Revision(10) {
				q := queryFrom(span, from+1)
				got, err := v.listHistory(q)
				must(err)
				want, err := v.listSpan(&q)
				must(err)
				if !slices.Equal(positionsOf(got), positionsOf(want)) {
					t.Errorf("%s, view %d, from %d: %d positions, want %d", name, i, from+1, got.Len(), want.Len())
				}
			}
			must(v.Close())
		}
	}
}

// collectUpTo collects one portion of garbage.
func collectUpTo(t *testing.T, e *Engine, threshold shard.Revision, deletesMax int) {
	v := e.NewView()
	defer v.Close()
	g, err := v.Garbage(GarbageOptions{Span: shard.UserSpan(), GCThreshold: threshold, VisitsMax: 100, DeletesMax: deletesMax})
	if err != nil || g.Deletes() == 0 {
		t.Fatalf("no garbage: %v", err)
	}
	commit(t, e, func(b *Batch) { b.DeleteGarbage(&g) })
}

func TestRecentHistoryAfterARestart(t *testing.T) {
	for _, withState := range []bool{false, true} {
		cfg := Config{FS: vfs.NewMem()}
		e := open(t, cfg)
		putKeys(t, e, "k", 3, 5)
		commitSync(t, e, func(b *Batch) {
			if state := testState(7, shard.UserSpan()); withState {
				state.LastRevision = 5
				b.PutInitialReplica(1, state)
			}
		})
		closeEngine(t, e)
		e = open(t, cfg)
		putKeys(t, e, "k", 2, 6)
		v := e.NewView()
		if h, err := v.listHistory(queryFrom(shard.UserSpan(), 5)); err != nil || h.Len() != 5 {
			t.Errorf("%d of 5 events: %v", h.Len(), err)
		}
		if _, _, complete := v.recentWrites(new(queryFrom(shard.UserSpan(), 6))); complete != withState {
			t.Errorf("the state is known: %v; the log serves new writes: %v", withState, complete)
		}
		must(v.Close())
	}
}

// A standby replays rows above its last revision, and raises that only when all shards have theirs.
func TestRecentHistoryAfterARestartOfAStandby(t *testing.T) {
	for _, mode := range []role.Mode{role.Following, role.Copying} {
		cfg := Config{FS: vfs.NewMem()}
		e := open(t, cfg)
		putKeys(t, e, "k", 3, 6)
		commitSync(t, e, func(b *Batch) {
			state := testState(7, shard.UserSpan())
			state.LastRevision, state.Role = 5, role.Role{Number: 1, Mode: mode}
			b.PutInitialReplica(1, state)
		})
		closeEngine(t, e)
		e = open(t, cfg)
		putKeys(t, e, "k", 2, 7)
		v := e.NewView()
		if h, err := v.listHistory(queryFrom(shard.UserSpan(), 6)); err != nil || h.Len() != 5 {
			t.Errorf("mode %d: %d of 5 events: %v", mode, h.Len(), err)
		}
		must(v.Close())
	}
}

func TestWriteLogIsBoundedAndShrinks(t *testing.T) {
	e := open(t, Config{MemoryBytes: 128 << 20})
	size := func() int { return len(e.dead.writes.chunks) * writeChunkBytes }
	for rev := range shard.Revision(100) {
		putKeys(t, e, "k", 1000, rev+1)
	}
	if size() != 1<<20 {
		t.Errorf("the log takes %d bytes, want 1 MiB", size())
	}
	commit(t, e, func(b *Batch) { b.DeleteSpan(shard.UserSpan()) })
	if size() > writeLogBytes+writeChunkBytes {
		t.Errorf("the log keeps %d bytes for versions that are gone", size())
	}
}
