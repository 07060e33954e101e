package repository

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

var (
	testCluster = shard.ClusterID{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}
	testStart   = time.Date(2020, 3, 1, 12, 0, 0, 0, time.UTC)
	testKey     = &Key{[]byte("\x8f\x01 thirty-two bytes for the tests")[:32]}
)

// at returns a time of the tests.
func at(seconds float64) time.Time {
	return testStart.Add(time.Duration(seconds * float64(time.Second)))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func wantError(t testing.TB, err, kind error, texts ...string) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Fatalf("got the error %v, want %v", err, kind)
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("%q does not say %q", err, text)
		}
	}
}

// A world is a model of a cluster, and a writer that backs it up.
type world struct {
	t          testing.TB
	files      *locationtest.Memory
	repository *Repository
	writer     *Writer

	history  []client.Event
	revision shard.Revision
	position shard.Revision // of the events that are written
	now      time.Time
	leases   []Lease // that are alive
	settings Settings
}

// newWorld returns a world whose chain has its state, and no keys.
func newWorld(t testing.TB, key *Key) *world {
	w := &world{t: t, files: locationtest.NewMemory(), revision: 1, now: testStart}
	w.repository = must(Create(t.Context(), w.files, key, testCluster, w.now))
	w.newChain()
	return w
}

func (w *world) survey() *Survey { return must(w.repository.Survey(w.t.Context())) }

func (w *world) newChain() {
	w.writer, w.position = must(w.repository.NewChain(w.t.Context(), w.now)), w.revision
	for _, section := range []Section{w.settings, Policy{}, Shards{{Kept: true, ConfVersion: 1}}, Leases(w.leases)} {
		w.writeState(section)
	}
}

func (w *world) writeState(s Section) {
	check(w.writer.WriteState(w.t.Context(), Timestamp{w.revision, w.now}, s))
}

func (w *world) set(name, value string) {
	w.settings = Settings{name: value}
	w.writeState(w.settings)
}

// write makes one revision. A change is "key=value", "key=value@lease" or "-key".
func (w *world) write(changes ...string) {
	current := w.modelAt(w.revision)
	w.revision++
	for _, change := range slices.Sorted(slices.Values(changes)) {
		key, value, _ := strings.Cut(strings.TrimPrefix(change, "-"), "=")
		e := client.Event{KeyValue: row{Key: []byte(key), Revision: w.revision}, Deleted: change[0] == '-'}
		if !e.Deleted {
			var lease shard.LeaseID
			if _, id, leased := strings.Cut(value, "@"); leased {
				lease = must(shard.ParseLeaseID(id))
			}
			e.Value, e.KeyMeta = []byte(value), current[key].AfterPut(w.revision, lease)
		}
		w.history = append(w.history, e)
	}
}

func (w *world) modelAt(r shard.Revision) map[string]row {
	model := map[string]row{}
	for _, e := range w.history {
		switch {
		case e.Revision > r:
		case e.Deleted:
			delete(model, string(e.Key))
		default:
			model[string(e.Key)] = e.KeyValue
		}
	}
	return model
}

func (w *world) keysAt(r shard.Revision, span Span) (keys []row) {
	model := w.modelAt(r)
	for _, key := range slices.Sorted(maps.Keys(model)) {
		if span.contains([]byte(key)) {
			keys = append(keys, model[key])
		}
	}
	return keys
}

// flush lets a second pass, and writes the new events with a timestamp.
func (w *world) flush() string {
	w.now = w.now.Add(time.Second)
	name := w.writeEvents(Events{After: w.position, UpTo: w.revision, Timestamps: []Timestamp{{w.revision, w.now}}})
	w.position = w.revision
	return name
}

// step writes one revision into a file of its own.
func (w *world) step(changes ...string) string {
	w.write(changes...)
	return w.flush()
}

// writeEvents writes an events file. It overflows at every third event of a revision.
func (w *world) writeEvents(info Events) string {
	var b Builder
	for i, e := range w.history {
		if e.Revision <= info.After || e.Revision > info.UpTo {
			continue
		}
		if b.Len() >= 3 && w.history[i-3].Revision == e.Revision {
			w.put(must(w.writer.SealOverflow(&b, w.leases)))
		}
		b.AddEvent(e)
	}
	check(w.writer.MarkSetbacks(w.t.Context(), info.Timestamps))
	return w.put(must(w.writer.SealEvents(&b, info, w.leases)))
}

func (w *world) put(f File) string {
	check(w.writer.Put(w.t.Context(), f))
	return f.Name
}

func (w *world) copyRange(m *Manifest, start, end string) string {
	span := Span{Start: []byte(start), End: []byte(end)}
	var b Builder
	for _, kv := range w.keysAt(w.revision, span) {
		b.AddKey(kv)
	}
	file, r, err := w.writer.SealRange(&b, m.Start, span, w.revision, w.leases)
	check(err)
	m.Ranges = append(m.Ranges, r)
	return w.put(file)
}

func (w *world) finish(m *Manifest) {
	w.flush()
	m.Time = w.now
	check(w.writer.WriteManifest(w.t.Context(), *m))
	w.flush()
}

// fullBackup copies the keys below "m", makes a revision for each change, and copies the others. It returns the range files.
func (w *world) fullBackup(changes ...string) (low, high string) {
	m := &Manifest{Start: w.revision}
	low = w.copyRange(m, "", "m")
	for _, change := range changes {
		w.step(change)
	}
	high = w.copyRange(m, "m", "")
	w.finish(m)
	return low, high
}

// names returns the files whose names have a text.
func (w *world) names(text string) []string {
	return slices.DeleteFunc(w.files.Names(""), func(name string) bool { return !strings.Contains(name, text) })
}

// restored is all that a restore reads.
type restored struct {
	*Plan
	keys     []row
	leases   Leases
	warnings []string
}

func restore(t testing.TB, l location.Location, key *Key, goal Goal) (result restored, err error) {
	r, err := Open(t.Context(), l, key)
	if err != nil {
		return result, err
	}
	if result.Plan, err = r.Plan(t.Context(), goal, shard.ClusterID{}); err != nil {
		return result, err
	}
	reader, err := result.Open(t.Context(), ReadOptions{Warn: func(text string) { result.warnings = append(result.warnings, text) }})
	if err != nil {
		return result, err
	}
	defer reader.Close()
	for kv, err := range reader.Keys(t.Context(), nil, nil) {
		if err != nil {
			return result, err
		}
		result.keys = append(result.keys, kv)
	}
	result.leases, err = reader.Leases(t.Context())
	return result, err
}

// skimmed returns the location with such small pages that every chain is skimmed.
func (w *world) skimmed() location.Location {
	files := w.files.Share()
	files.PageFiles = 2
	return files
}

func (w *world) restore(goal Goal) (restored, error) {
	return restore(w.t, w.skimmed(), w.repository.key, goal)
}

// wantRestored fails unless a goal leads to a revision, with the keys of the model.
func (w *world) wantRestored(goal Goal, r shard.Revision) restored {
	w.t.Helper()
	got, err := w.restore(goal)
	if err != nil {
		w.t.Fatalf("restore %+v: %v", goal, err)
	}
	if got.Revision != r {
		w.t.Fatalf("restore %+v: got revision %d, want %d", goal, got.Revision, r)
	}
	wantKeys(w.t, got.keys, w.keysAt(r, Span{}))
	return got
}

func wantKeys(t testing.TB, got, want []row) {
	t.Helper()
	if !slices.EqualFunc(got, want, equalRows) {
		t.Fatalf("got the keys\n%.2000swant\n%.2000s", formatKeys(got), formatKeys(want))
	}
}

func formatKeys(keys []row) string {
	var b bytes.Buffer
	for _, kv := range keys {
		fmt.Fprintf(&b, "%q = %.40q, revision %d, created %d, version %d, lease %d\n", kv.Key, kv.Value, kv.Revision, kv.CreateRevision, kv.Version, uint64(kv.Lease))
	}
	return b.String()
}

// wantWindows takes the first and the last revision of each window.
func (w *world) wantWindows(want ...shard.Revision) {
	w.t.Helper()
	var got []shard.Revision
	for _, window := range w.survey().Windows() {
		got = append(got, window.First, window.Last)
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("got the windows %v, want %v", got, want)
	}
}

func (w *world) verify() Report {
	return must(w.repository.Verify(w.t.Context(), VerifyOptions{Deep: true}))
}

// wantSound fails unless Verify finds nothing, and each revision of each window equals the model.
func (w *world) wantSound() {
	w.t.Helper()
	report := w.verify()
	if len(report.Problems) > 0 {
		w.t.Fatalf("problems: %v", report.Problems)
	}
	for _, window := range report.Windows {
		for r := window.First; r <= window.Last; r++ {
			w.wantRestored(Goal{Chain: window.Chain, Revision: r}, r)
		}
	}
}

func wantNote(t testing.TB, notes []string, text string) {
	t.Helper()
	if !strings.Contains(strings.Join(notes, "\n"), text) {
		t.Errorf("%q does not say %q", notes, text)
	}
}
