package repository

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// randomWorld has a random history. Two writers cut its events at different revisions, and its full backups copy random spans
// in random order while it goes on.
func randomWorld(t *testing.T, random *rand.Rand) *world {
	w := newWorld(t, []*Key{nil, testKey}[random.IntN(2)])
	key := func() string { return string(rune('a' + random.IntN(12))) }
	second := w.revision
	run := func() {
		for range random.IntN(4) {
			changes := map[string]string{}
			for range 1 + random.IntN(3)*random.IntN(4) {
				k := key()
				changes[k] = []string{"-" + k, k + "=", fmt.Sprint(k, "=", random.Int()), k + "=leased@7"}[random.IntN(4)]
			}
			var list []string
			for _, change := range changes {
				list = append(list, change)
			}
			w.write(list...)
			w.revision += shard.Revision(random.IntN(2)) // not every revision has events
			switch random.IntN(4) {
			case 0, 1:
				w.flush()
			case 2:
				w.writeEvents(Events{After: second, UpTo: w.revision})
				second = w.revision
			}
		}
	}
	for range 1 + random.IntN(3) {
		run()
		borders := slices.Compact(slices.Sorted(slices.Values([]string{"", key(), key(), key()})))
		m := &Manifest{Start: w.revision}
		for _, i := range random.Perm(len(borders)) {
			run()
			w.copyRange(m, borders[i], append(borders, "")[i+1])
		}
		w.finish(m)
	}
	run()
	w.flush()
	return w
}

func TestRestoreEveryRevision(t *testing.T) {
	cputest.Long(t)
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 0))
			w := randomWorld(t, random)
			w.wantWindows(w.survey().Chains[0].FullBackups[0].End, w.revision)
			w.wantSound()

			span := Span{Start: []byte{byte('a' + random.IntN(6))}, End: []byte{byte('g' + random.IntN(6))}}
			reader := must(must(w.survey().Plan(t.Context(), Goal{})).Open(t.Context(), ReadOptions{Start: span.Start, End: span.End}))
			defer reader.Close()
			wantKeys(t, readBySpans(t, reader), w.keysAt(w.revision, span))

			w.expire(0)
			w.wantRestored(Goal{}, w.revision)
			if problems := w.verify().Problems; len(problems) > 0 {
				t.Error(problems)
			}
		})
	}
}

func readBySpans(t *testing.T, r *Reader) (keys []row) {
	for _, span := range must(r.Spans(t.Context())) {
		for kv, err := range r.Keys(t.Context(), span.Start, span.End) {
			keys = append(keys, must(kv, err))
		}
	}
	return keys
}

// Both writers go on from the same partial manifest, and cut the rest differently.
func TestTwoWritersOfOneFullBackup(t *testing.T) {
	w := newWorld(t, nil)
	w.step("a=1", "h=1", "x=1")
	first := &Manifest{Start: w.revision}
	w.copyRange(first, "", "g")
	second := &Manifest{Start: first.Start, Ranges: slices.Clone(first.Ranges)}
	w.copyRange(first, "g", "")
	w.step("a=2", "-h")
	w.copyRange(second, "g", "m")
	w.finish(first)
	w.copyRange(second, "m", "")
	w.finish(second)
	w.wantSound()
}

// One revision is larger than a span, and than the memory of the temporary store.
func TestHugeRevision(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	w := newWorld(t, nil)
	w.fullBackup()
	var changes []string
	for i := range 10 {
		changes = append(changes, fmt.Sprint("k", i, "=", strings.Repeat(fmt.Sprint(i), shard.ValueBytesMax)))
	}
	w.step(changes...)
	overflow := w.names("/overflow/")
	if len(overflow) != 3 {
		t.Fatalf("overflow files: %q", overflow)
	}

	dir := t.TempDir()
	reader := must(must(w.survey().Plan(t.Context(), Goal{})).Open(t.Context(), ReadOptions{TempDir: dir}))
	wantKeys(t, readBySpans(t, reader), w.keysAt(2, Span{}))
	if spans := must(reader.Spans(t.Context())); len(spans) != 4 || spans[0].Keys != 4 || spans[0].Bytes < spanBytes {
		t.Errorf("spans: %v", spans)
	}
	check(reader.Close())

	w.files.Remove(overflow[0])
	_, err := must(w.survey().Plan(t.Context(), Goal{})).Open(t.Context(), ReadOptions{TempDir: dir})
	wantError(t, err, ErrDamaged, overflow[0], "whole up to revision 1")
	if left := must(os.ReadDir(dir)); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestOtherFilesMakeUpForDamage(t *testing.T) {
	w := newWorld(t, nil)
	w.step("a=1", "x=1")
	oldest, _ := w.fullBackup("a=2")
	older, _ := w.fullBackup("b=1")
	newest, _ := w.fullBackup("x=2")
	w.write("-a")
	w.write("c=1")
	w.files.Flip(w.writeEvents(Events{After: w.position, UpTo: w.revision}), 50)
	w.writeEvents(Events{After: w.position, UpTo: w.revision - 1})
	w.writeEvents(Events{After: w.revision - 1, UpTo: w.revision})
	wantNote(t, w.wantRestored(Goal{}, w.revision).warnings, "another file has the same events")

	w.files.Flip(newest, 50)
	w.files.Flip(older, 50)
	wantNote(t, w.wantRestored(Goal{}, w.revision).warnings, newest)
	w.files.Remove(newest)
	wantNote(t, w.wantRestored(Goal{}, w.revision).Notes, newest)
	w.files.Flip(oldest, 50)
	_, err := w.restore(Goal{})
	wantError(t, err, ErrDamaged, older)
}

func TestLeasesSinceListing(t *testing.T) {
	w := newWorld(t, nil)
	w.leases = []Lease{{ID: 1, TTL: time.Minute}, {ID: 2, TTL: time.Minute}}
	w.writeState(Leases(w.leases))
	w.leases = []Lease{{ID: 2, TTL: time.Hour}, {ID: 3, TTL: time.Hour, Owner: "ann"}, {ID: 4, TTL: time.Hour}, {ID: 5, TTL: time.Hour, Owner: "bob"}}
	w.step("copied=@3", "deleted=@4")
	w.fullBackup()
	w.step("-deleted", "regranted=@2", "since=@5", "ended=@6")
	want := Leases{{1, time.Minute, ""}, {2, time.Hour, ""}, {3, time.Hour, "ann"}, {5, time.Hour, "bob"}, {6, shard.LeaseTTLMin, ""}}

	plan := must(w.survey().Plan(t.Context(), Goal{}))
	for resumeAt, rereads := range map[string]int{"": 0, "d": 1, "z": 2} {
		reader := must(plan.Open(t.Context(), ReadOptions{}))
		defer reader.Close()
		for _, span := range [][2]string{{max(resumeAt, "s"), ""}, {resumeAt, "s"}} {
			for _, err := range reader.Keys(t.Context(), []byte(span[0]), []byte(span[1])) {
				check(err)
			}
		}
		before := len(w.files.Operations())
		if got := must(reader.Leases(t.Context())); !slices.Equal(got, want) {
			t.Errorf("from %q: got %v, want %v", resumeAt, got, want)
		}
		if got := reader.UnseenLeases(); !slices.Equal(got, []shard.LeaseID{6}) {
			t.Errorf("from %q: unseen are %v", resumeAt, got)
		}
		if got := len(w.files.Operations()) - before; got != rereads {
			t.Errorf("from %q: %d files are read again, want %d", resumeAt, got, rereads)
		}
	}
}

func TestEventsAreFetchedInParallel(t *testing.T) {
	w := newWorld(t, nil)
	w.fullBackup()
	for range 2 * prefetchFilesMax {
		w.step("a=1")
	}
	plan := must(w.survey().Plan(t.Context(), Goal{}))
	errDown := errors.New("the server is down")
	var waiting atomic.Int32
	all := make(chan struct{})
	w.files.Intercept(func(context.Context, locationtest.Operation) error {
		if waiting.Add(1) == prefetchFilesMax {
			close(all)
		}
		<-all
		return errDown
	})
	_, err := plan.Open(t.Context(), ReadOptions{})
	wantError(t, err, errDown)
	if errors.Is(err, ErrDamaged) || waiting.Load() != prefetchFilesMax {
		t.Errorf("%d fetches: %v", waiting.Load(), err)
	}
}

func TestUnusableTempDir(t *testing.T) {
	w := newWorld(t, nil)
	w.fullBackup()
	_, err := must(w.survey().Plan(t.Context(), Goal{})).Open(t.Context(), ReadOptions{TempDir: t.TempDir() + "/missing"})
	wantError(t, err, ErrTempDir, "missing")
}
