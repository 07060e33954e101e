package repository

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// variedWorld has files of every kind.
func variedWorld(t *testing.T, key *Key) *world {
	w := newWorld(t, key)
	w.fullBackup("a=0")
	w.step("a=1", "x=1")
	w.fullBackup("a=2")
	w.set("s", "1")
	w.step("a=3", "b=1", "c=1", "-x", "y=1")
	w.set("s", "2")
	w.fullBackup("y=2")
	w.expire(0)
	w.step("-a")
	w.flush()
	return w
}

// Each file is damaged in each way. A restore then fails or is right, and if it fails Verify has a problem.
func TestVerifyFindsEveryDamage(t *testing.T) {
	cputest.Long(t)
	type files = *locationtest.Memory
	ctx := t.Context()
	for how, damage := range map[string]func(f files, name, next string){
		"delete": func(f files, name, _ string) { f.Remove(name) },
		"empty":  func(f files, name, _ string) { f.Cut(name, 0) },
		"cut":    func(f files, name, _ string) { f.Damage(name, func(b []byte) []byte { return b[:len(b)-1] }) },
		"flip":   func(f files, name, _ string) { f.Flip(name, 41) },
		"rename": func(f files, name, _ string) {
			check(f.Put(ctx, name[:len(name)-8]+"00000000", must(f.Get(ctx, name))))
			f.Remove(name)
		},
		"swap": func(f files, name, next string) {
			a, b := must(f.Get(ctx, name)), must(f.Get(ctx, next))
			check(f.Put(ctx, name, b))
			check(f.Put(ctx, next, a))
		},
	} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			key := []*Key{nil, testKey}[len(how)%2]
			w := variedWorld(t, key)
			window, names := w.survey().Windows()[0], w.names("")
			for i, name := range names {
				damaged := w.files.Clone()
				damage(damaged, name, names[(i+1)%len(names)])
				r, err := Open(ctx, damaged, key)
				if err != nil {
					wantError(t, err, ErrDamaged, headerName)
					continue
				}
				problems := must(r.Verify(ctx, VerifyOptions{})).Problems
				if how != "delete" && len(problems) == 0 {
					t.Errorf("%s: no problem", name)
				}
				for revision := window.First; revision <= window.Last; revision++ {
					got, err := restore(t, damaged, key, Goal{Revision: revision})
					if err != nil && len(problems) == 0 {
						t.Errorf("%s: no problem, but: %v", name, err)
					}
					if err != nil {
						continue
					}
					wantKeys(t, got.keys, w.keysAt(revision, Span{}))
					if want := must(w.survey().Plan(ctx, Goal{Revision: revision})).Settings; got.Settings["s"] != want["s"] {
						t.Errorf("%s: revision %d has the settings %v, want %v", name, revision, got.Settings, want)
					}
				}
			}
		})
	}
}

func TestFlippedBit(t *testing.T) {
	for _, key := range []*Key{nil, testKey} {
		w := newWorld(t, key)
		w.write("a=1")
		name, _ := w.fullBackup()
		for offset := range must(w.files.Get(t.Context(), name)) {
			w.files.Flip(name, offset)
			_, err := w.restore(Goal{})
			wantError(t, err, ErrDamaged, name)
			if problems := w.verify().Problems; len(problems) != 1 || problems[0].File != name {
				t.Fatalf("offset %d: %v", offset, problems)
			}
			w.files.Flip(name, offset)
		}
	}
}

func TestDeepFindsLostEvents(t *testing.T) {
	for _, lost := range []string{"a=2", "-a", "b=1", "-x", "z=1"} {
		w := newWorld(t, nil)
		w.step("a=1", "x=1")
		w.fullBackup()
		w.write(lost)
		history := w.history
		w.history = nil
		w.flush()
		w.history = history
		w.fullBackup("c=1", "y=1")

		if problems := must(w.repository.Verify(t.Context(), VerifyOptions{})).Problems; len(problems) > 0 {
			t.Fatal(problems)
		}
		key := `key "` + strings.TrimPrefix(lost, "-")[:1] + `"`
		if problems := w.verify().Problems; len(problems) != 1 || !strings.Contains(problems[0].Reason, key) {
			t.Errorf("%s is lost: %v", lost, problems)
		}
	}
}

func TestDeepReport(t *testing.T) {
	w := newWorld(t, nil)
	w.fullBackup("a=1", "x=1")
	for compared := range 2 {
		var done []int64
		var total int64
		r := must(w.repository.Verify(t.Context(), VerifyOptions{Deep: true, Progress: func(d, t int64) { done, total = append(done, d), t }}))
		if len(r.Problems) > 0 || r.Compared != compared || r.Keys != 2 || r.Files != int64(len(w.names(""))) {
			t.Errorf("%+v", r)
		}
		if !slices.IsSorted(done) || done[len(done)-1] != total {
			t.Errorf("progress: %v of %d", done, total)
		}
		w.fullBackup("a=2", "x=2")
	}
}

// The backup writes and expires before each read of Verify in turn.
func TestVerifyWhileBackupRuns(t *testing.T) {
	t.Parallel()
	for n, reached := 0, true; reached; n += 3 {
		w := newWorld(t, nil)
		w.fullBackup("a=1")
		w.set("s", "1")
		w.fullBackup("a=2")
		verifying := w.files.Share()
		r := must(Open(t.Context(), verifying, nil))
		var mu sync.Mutex
		reads := 0
		reached = false
		verifying.Intercept(func(context.Context, locationtest.Operation) error {
			mu.Lock()
			defer mu.Unlock()
			if reads++; reads == n+1 {
				reached = true
				w.fullBackup("a=3")
				w.expire(0)
			}
			return nil
		})
		if problems := must(r.Verify(t.Context(), VerifyOptions{Deep: true})).Problems; len(problems) > 0 {
			t.Errorf("at read %d: %v", n, problems)
		}
	}
}
