package repository

import (
	"context"
	"errors"
	"iter"
	"runtime"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/shard"
)

func TestNoRevisionInsideCopy(t *testing.T) {
	w := newWorld(t, nil)
	w.fullBackup("x=1", "x=2")
	w.step("x=3")
	w.wantWindows(3, 4)
	_, err := w.restore(Goal{Revision: 2})
	wantError(t, err, ErrOutsideWindows, "before the beginning", "revisions 3 to 4")
	_, err = w.restore(Goal{Revision: 5})
	wantError(t, err, ErrOutsideWindows, "after the end", "revisions up to 4")
}

func TestNothingRestorable(t *testing.T) {
	w := newWorld(t, nil)
	m := &Manifest{Start: w.revision}
	w.copyRange(m, "", "m")
	w.step("a=1")
	check(w.writer.WritePartialManifest(t.Context(), *m))
	if err := w.writer.WriteManifest(t.Context(), *m); err == nil {
		t.Error("a manifest without all keys is written")
	}
	_, err := w.restore(Goal{})
	wantError(t, err, ErrNothingRestorable)
	if problems := w.verify().Problems; len(problems) != 1 {
		t.Errorf("problems: %v", problems)
	}
}

func TestUnfinishedCopyGoesOn(t *testing.T) {
	w := newWorld(t, nil)
	w.step("a=1", "h=1", "x=1")
	m := &Manifest{Start: w.revision}
	w.copyRange(m, "", "g")
	check(w.writer.WritePartialManifest(t.Context(), *m))
	lost := w.copyRange(m, "g", "m")
	check(w.writer.WritePartialManifest(t.Context(), *m))
	w.files.Remove(lost)
	if names := w.names("partial"); len(names) != 1 {
		t.Errorf("partial manifests: %q", names)
	}

	chain := w.survey().Chains[0]
	w.writer, m = chain.Writer(), must(chain.Unfinished(t.Context()))
	if len(m.Ranges) != 1 {
		t.Fatalf("got %d ranges, want the one whose file is there", len(m.Ranges))
	}
	w.step("a=2", "h=2")
	w.copyRange(m, "g", "")
	w.finish(m)
	w.wantSound()
	if m := must(w.survey().Chains[0].Unfinished(t.Context())); m != nil {
		t.Errorf("unfinished: %+v", m)
	}
}

func TestHoleBeforeTail(t *testing.T) {
	w := newWorld(t, nil)
	w.fullBackup()
	w.step("a=1")
	w.files.Remove(w.step("a=2"))
	w.step("b=1")

	w.wantWindows(1, 2)
	_, err := w.restore(Goal{})
	wantError(t, err, ErrTailLost, "revision 3 are missing", "restorable is 2")
	_, err = w.restore(Goal{Revision: 4})
	wantError(t, err, ErrOutsideWindows)
	_, err = w.restore(Goal{Time: w.now})
	wantError(t, err, ErrOutsideWindows)
	w.wantRestored(Goal{Revision: 2}, 2)
	if problems := w.verify().Problems; len(problems) != 1 {
		t.Errorf("problems: %v", problems)
	}

	if w.position = w.survey().Chains[0].Position(); w.position != 2 {
		t.Fatalf("the position is %d", w.position)
	}
	w.flush()
	w.wantRestored(Goal{}, 4)
	w.wantSound()
}

func TestMissingNewestFile(t *testing.T) {
	w := newWorld(t, nil)
	w.fullBackup()
	w.step("a=1")
	last := w.step("a=2")
	w.set("x", "1")
	w.files.Remove(last)
	wantNote(t, w.wantRestored(Goal{}, 2).Notes, "had reached revision 3")
}

func TestTime(t *testing.T) {
	w := newWorld(t, nil)
	w.fullBackup() // timestamps at 1 s and 2 s
	w.write("a=1")
	w.write("a=2")
	w.write("a=3")
	w.writeEvents(Events{After: 1, UpTo: 4, Timestamps: []Timestamp{{2, at(3)}, {3, at(4)}}})
	w.writeEvents(Events{After: 2, UpTo: 3, Timestamps: []Timestamp{{3, at(3.9)}}}) // of a second writer
	w.write("a=4")
	w.writeEvents(Events{After: 4, UpTo: 5})
	w.position, w.now = 5, at(599)
	w.step("a=5")
	w.files.Remove(w.step("a=6"))
	w.step("a=7")
	w.fullBackup()

	for seconds, want := range map[float64]shard.Revision{1: 1, 2.999: 1, 3: 2, 3.5: 2, 4: 3, 5: 3, 600: 6, 602: 8, 604: 8} {
		got := w.wantRestored(Goal{Time: at(seconds)}, want)
		if got.Time.After(at(seconds)) {
			t.Errorf("%v s: the timestamp is at %v", seconds, got.Time)
		}
	}
	_, err := w.restore(Goal{Time: at(599)})
	wantError(t, err, ErrUncertainTime, "did not run then", "revision 3 of", "revision 6 of")

	const first, second = "revisions 1 to 6 (2020-03-01T12:00:01Z to 2020-03-01T12:10:00Z)", "revisions 8 to 8 (2020-03-01T12:10:02Z to"
	for goal, texts := range map[time.Time][]string{
		at(0.999):                                {"before the beginning", first},
		time.Date(1, 1, 2, 0, 0, 0, 0, time.UTC): {"before the beginning", first},
		at(601):                                  {"in a gap", first, second},
		at(604.001):                              {"after the end", "up to 8 (2020-03-01T12:10:04Z)"},
		at(0).AddDate(7000, 0, 0):                {"after the end"},
	} {
		_, err := w.restore(Goal{Time: goal})
		wantError(t, err, ErrOutsideWindows, texts...)
	}
}

func TestTimeWithWrongClocks(t *testing.T) {
	const hour, refused = 3600, 0
	for name, test := range map[string]struct {
		clock []float64 // at the revisions from 2 on
		want  map[float64]shard.Revision
	}{
		"a takeover":          {[]float64{3, 20, 21}, map[float64]shard.Revision{15: 2, 20: 3}},
		"ahead and corrected": {[]float64{3, hour, hour + 1, 9, 10, 11}, map[float64]shard.Revision{3: 2, 7: refused, 10.5: 6, hour: refused}},
		"ahead for good":      {[]float64{3, hour, hour + 1}, map[float64]shard.Revision{7: refused, hour: 3}},
		"behind for a moment": {[]float64{3, -20, -19, 9, 10}, map[float64]shard.Revision{2: refused, 7: refused, 9: 5}},
		"behind for good":     {[]float64{3, 4, 5, 6, 3.2, 4.2, 5.2, 6.2, 7.2}, map[float64]shard.Revision{4.5: refused, 7.2: 10}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, nil)
			w.fullBackup()
			for _, seconds := range test.clock {
				w.now = at(seconds - 1)
				w.step("a=1")
			}
			w.wantSound()
			for _, mark := range w.names("setback") { // as earlier releases leave it
				w.files.Remove(mark)
			}
			for seconds, want := range test.want {
				if want != refused {
					w.wantRestored(Goal{Time: at(seconds)}, want)
					continue
				}
				_, err := w.restore(Goal{Time: at(seconds)})
				if seconds != hour || !errors.Is(err, ErrOutsideWindows) { // it is after the end, too
					wantError(t, err, ErrUncertainTime, "the nearest are revision")
				}
			}
		})
	}
}

func TestStateOutlastsAClockThatWasAhead(t *testing.T) {
	for _, isIdle := range []bool{true, false} {
		w := newWorld(t, nil)
		w.fullBackup()
		w.now = at(3600)
		w.set("x", "ahead")
		w.flush()
		if w.now = at(10); !isIdle {
			w.write("a=1")
		}
		w.flush()
		w.flush()
		if got := w.wantRestored(Goal{Time: at(11.5)}, w.revision).Settings["x"]; got != "ahead" {
			t.Errorf("idle %t: the setting is %q", isIdle, got)
		}
	}
}

func TestClockIsSetBack(t *testing.T) {
	w := newWorld(t, nil)
	w.fullBackup()
	w.now = at(25)
	w.set("x", "first")
	w.now = at(3)
	w.writer = w.survey().Chains[0].Writer()
	w.set("x", "second")
	if got := w.wantRestored(Goal{}, 1).Settings["x"]; got != "second" {
		t.Errorf("the setting is %q", got)
	}
}

func TestStateFollowsGoal(t *testing.T) {
	w := newWorld(t, nil)
	w.fullBackup()
	w.step("a=1")
	w.set("x", "at 3 s")
	w.set("x", "at 3 s")
	w.flush()
	w.set("x", "at 4 s")
	w.step("a=2")
	w.set("x", "at 5 s")
	w.flush()
	for goal, want := range map[Goal]string{{Revision: 1}: "", {Time: at(3.5)}: "at 3 s", {Revision: 2}: "at 4 s", {}: "at 5 s"} {
		if got := must(w.restore(goal)).Settings["x"]; got != want {
			t.Errorf("%+v: got %q, want %q", goal, got, want)
		}
	}
	settings := w.names("settings")
	if len(settings) != 4 {
		t.Fatalf("files: %q", settings)
	}
	w.files.Remove(settings[3])
	_, err := w.restore(Goal{})
	wantError(t, err, ErrDamaged, settings[3])
}

func TestNewestChain(t *testing.T) {
	begin := func(t *testing.T) (*world, ChainID) {
		w := newWorld(t, nil)
		w.fullBackup("a=1", "a=2", "a=3")
		return w, w.writer.Chain()
	}
	t.Run("the clock went back", func(t *testing.T) {
		w, _ := begin(t)
		w.now = at(-3600)
		w.write("a=4")
		w.newChain()
		w.fullBackup()
		wantNote(t, w.wantRestored(Goal{}, 5).Notes, "a later time")
	})
	t.Run("revisions went back", func(t *testing.T) {
		w, old := begin(t)
		w.history, w.revision = w.history[:1], 2
		w.newChain()
		w.fullBackup()
		got := w.wantRestored(Goal{}, 2)
		wantNote(t, got.Notes, string(old))
		if got.HighestRevision != 4 {
			t.Errorf("the highest revision is %d", got.HighestRevision)
		}
	})
	t.Run("a single backup beside a running one", func(t *testing.T) {
		w, _ := begin(t)
		running := w.writer
		w.newChain()
		w.fullBackup()
		w.writer = running
		w.step("a=4")
		w.wantRestored(Goal{}, 5)
	})
	t.Run("a single backup whose clock is ahead", func(t *testing.T) {
		w, _ := begin(t)
		running, now := w.writer, w.now
		w.now = now.Add(time.Hour)
		w.newChain()
		w.fullBackup()
		w.writer = running
		w.write("a=4")
		w.writeEvents(Events{After: 4, UpTo: 5, Timestamps: []Timestamp{{5, now.Add(time.Second)}}, Counter: 7})
		_, err := w.restore(Goal{})
		wantError(t, err, ErrUncertainTime, "revisions 4 to 4", "revisions 4 to 5")
	})
	t.Run("its first full backup has not ended", func(t *testing.T) {
		w, _ := begin(t)
		w.newChain()
		w.step("a=4")
		wantNote(t, w.wantRestored(Goal{}, 4).Notes, "no complete full backup")
	})
	for _, lost := range []string{"range", "manifest", "policy"} {
		t.Run("it has lost a "+lost, func(t *testing.T) {
			w, _ := begin(t)
			w.newChain()
			w.fullBackup("a=4")
			names := w.names(lost)
			w.files.Remove(names[len(names)-1])
			_, err := w.restore(Goal{})
			wantError(t, err, ErrTailLost, "missing", "restorable is 4")
		})
	}
}

// longListing adds events files to the listing of a chain.
type longListing struct {
	location.Location
	chain ChainID
	files shard.Revision
}

func (l longListing) List(context.Context, string) iter.Seq2[location.File, error] {
	return func(yield func(location.File, error) bool) {
		for r := shard.Revision(1); r <= l.files && yield(location.File{Name: fullName(l.chain, eventsName{r, r + 1, 1, 1})}, nil); r++ {
		}
	}
}

func TestMemoryOfSurvey(t *testing.T) {
	const files = 50_000
	w := newWorld(t, nil)
	r := must(Open(t.Context(), longListing{w.files, w.writer.Chain(), files}, nil))
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := heap()
	s := must(r.Survey(t.Context()))
	if perFile := (heap() - before) / files; perFile > 64 || s.Chains[0].Position() != files+1 {
		t.Errorf("%d bytes for each file, position %d", perFile, s.Chains[0].Position())
	}
}
