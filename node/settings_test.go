package node

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/internal/loglevel"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement/driver"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
)

// recordedTuning records the calls with which settings change a node.
type recordedTuning struct{ calls []string }

func (t *recordedTuning) SetRetention(d time.Duration) {
	t.calls = append(t.calls, fmt.Sprint("retention ", d))
}
func (t *recordedTuning) SetBackupHold(d time.Duration) {
	t.calls = append(t.calls, fmt.Sprint("backup hold ", d))
}
func (t *recordedTuning) SetCompaction(policy string) {
	t.calls = append(t.calls, "compaction "+policy)
}
func (t *recordedTuning) SetHistorySize(n int64) {
	t.calls = append(t.calls, fmt.Sprint("history size ", n))
}
func (t *recordedTuning) SetLowSpace(percent int64) {
	t.calls = append(t.calls, fmt.Sprint("low space ", percent))
}
func (t *recordedTuning) SetFullSpace(percent int64) {
	t.calls = append(t.calls, fmt.Sprint("full space ", percent))
}
func (t *recordedTuning) SetGCRate(n int64) { t.calls = append(t.calls, fmt.Sprint("GC rate ", n)) }
func (t *recordedTuning) SetCheckInterval(d time.Duration) {
	t.calls = append(t.calls, fmt.Sprint("check interval ", d))
}
func (t *recordedTuning) SetSlowRequests(d time.Duration) {
	t.calls = append(t.calls, fmt.Sprint("slow requests ", d))
}
func (t *recordedTuning) SetSplitLoad(n int64) {
	t.calls = append(t.calls, fmt.Sprint("split load ", n))
}
func (t *recordedTuning) SetSplitSize(n int64) {
	t.calls = append(t.calls, fmt.Sprint("split size ", n))
}
func (t *recordedTuning) SetSnapshotRate(n int64) {
	t.calls = append(t.calls, fmt.Sprint("snapshot rate ", n))
}

// recordedPlacement keeps the tuning of placement.
type recordedPlacement struct{ driver.Tuning }

func (p *recordedPlacement) Tune(change func(*driver.Tuning)) { change(&p.Tuning) }

// settingsTest runs the settings of a node against a catalog whose answers the test chooses.
type settingsTest struct {
	*settings
	recordedTuning
	placed   recordedPlacement
	policy   PolicyCopy
	overload overload.Monitor
	log      strings.Builder
	stored   []catalog.SettingValue
	err      error
	next     func()
	delay    time.Duration
	trust    rollcall.Trust
}

func newSettingsTest() *settingsTest {
	f := &settingsTest{}
	list := func(done func([]catalog.SettingValue, error)) { done(f.stored, f.err) }
	later := func(d time.Duration, step func()) { f.next, f.delay = step, d }
	f.settings = newSettings(tunables{&f.recordedTuning, &f.recordedTuning, &f.recordedTuning, &f.placed, &f.policy, &f.overload,
		func(t rollcall.Trust) { f.trust = t }, new(loglevel.Override), func(string, string) {}},
		list, later, slog.New(slog.NewTextHandler(&f.log, nil)))
	return f
}

// refreshOnce runs one refresh, for which the catalog answers with stored or err. It returns the
// calls that changed the node.
func (f *settingsTest) refreshOnce(t *testing.T, err error, stored ...catalog.SettingValue) []string {
	t.Helper()
	f.stored, f.err, f.calls = stored, err, nil
	step := f.next
	if step == nil {
		step = f.refresh
	}
	f.next = nil
	step()
	if f.next == nil || f.delay != settingsInterval {
		t.Fatalf("no next refresh, or after %v", f.delay)
	}
	return f.calls
}

func expectCalls(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%v, want %v", got, want)
	}
}

func storedValue(name string, value int64) catalog.SettingValue {
	s, err := catalog.FindSetting(name)
	if err != nil {
		panic(err)
	}
	return catalog.SettingValue{Setting: s, Value: value}
}

func TestEverySettingReachesTheNode(t *testing.T) {
	f := newSettingsTest()
	for _, s := range catalog.Settings() {
		if f.setters[s.Name] == nil && f.textSetters[s.Name] == nil {
			t.Errorf("setting %s has no setter", s.Name)
		}
	}
	if setters := len(f.setters) + len(f.textSetters); setters != len(catalog.Settings()) {
		t.Errorf("%d settings have setters, want %d", setters, len(catalog.Settings()))
	}
}

func TestTokenTTLFollowsItsSetting(t *testing.T) {
	f := newSettingsTest()
	f.refreshOnce(t, nil, storedValue(catalog.AuthTokenTTL, int64(5*time.Minute)))
	if got := f.policy.TokenTTL(); got != 5*time.Minute {
		t.Errorf("tokens are valid for %v", got)
	}
}

// TestNoGarbageCollectionBeforeTheSettingsAreRead checks that a new node has the longest retention
// until the meta shard answers. Otherwise it could remove versions that a setting keeps.
func TestNoGarbageCollectionBeforeTheSettingsAreRead(t *testing.T) {
	f := newSettingsTest()
	expectCalls(t, f.calls, "retention 720h0m0s", "GC rate 0")
	expectCalls(t, f.refreshOnce(t, errors.New("the meta shard does not answer")))
	expectCalls(t, f.refreshOnce(t, nil, storedValue(catalog.KVRetention, int64(10*time.Minute))), "retention 10m0s")
}

func TestChangedSettingsAreApplied(t *testing.T) {
	f := newSettingsTest()
	expectCalls(t, f.refreshOnce(t, nil, storedValue(catalog.SnapshotRate, 1<<20)), "snapshot rate 1048576")
	expectCalls(t, f.refreshOnce(t, nil, storedValue(catalog.ShardCheckInterval, int64(time.Minute))), "check interval 1m0s")
	expectCalls(t, f.refreshOnce(t, nil, storedValue(catalog.SplitLoad, 0), storedValue(catalog.SplitSize, 64<<10)), "split load 0", "split size 65536")
	rate, retention := storedValue(catalog.KVDropRate, 50_000), storedValue(catalog.KVRetention, int64(time.Minute))
	expectCalls(t, f.refreshOnce(t, nil, rate, retention), "GC rate 50000", "retention 1m0s")
	expectCalls(t, f.refreshOnce(t, nil, rate, retention))
	rate.Value = 0
	expectCalls(t, f.refreshOnce(t, nil, rate, retention), "GC rate 0")
	if !strings.Contains(f.log.String(), "value=0") {
		t.Errorf("the change is not in the log:\n%s", f.log.String())
	}
}

// TestInvalidSettingKeepsTheOldValue returns a record that this version cannot decode. The node
// keeps the value that it has.
func TestInvalidSettingKeepsTheOldValue(t *testing.T) {
	f := newSettingsTest()
	retention := storedValue(catalog.KVRetention, int64(time.Hour))
	f.refreshOnce(t, nil, retention)
	broken := storedValue(catalog.KVRetention, int64(10*time.Minute)) // the catalog returns the default then
	broken.Err = errors.New("written by a newer version")
	for range 3 {
		expectCalls(t, f.refreshOnce(t, nil, broken))
	}
	if n := strings.Count(f.log.String(), "newer version"); n != 1 {
		t.Errorf("the log has the error %d times:\n%s", n, f.log.String())
	}
	expectCalls(t, f.refreshOnce(t, nil, retention))
}

// TestPlacementFollowsItsSettings checks that placement has zero values, with which no node counts
// as dead, until the settings were read.
func TestPlacementFollowsItsSettings(t *testing.T) {
	f := newSettingsTest()
	if f.placed.Tuning != (driver.Tuning{Unread: true}) {
		t.Errorf("%+v before the settings were read", f.placed.Tuning)
	}
	f.refreshOnce(t, nil, storedValue(catalog.PlacementDeadAfter, int64(time.Minute)), storedValue(catalog.PlacementPaused, 1), storedValue(catalog.PlacementRebalance, 1))
	if want := (driver.Tuning{DeadAfter: time.Minute, Paused: true, Rebalance: true}); f.placed.Tuning != want {
		t.Errorf("%+v", f.placed.Tuning)
	}
	f.refreshOnce(t, nil, storedValue(catalog.PlacementPaused, 0), storedValue(catalog.PlacementRebalance, 0))
	if want := (driver.Tuning{DeadAfter: time.Minute}); f.placed.Tuning != want {
		t.Errorf("%+v", f.placed.Tuning)
	}
}

// TestSettingsReader: the settings are read only if they may have changed.
func TestSettingsReader(t *testing.T) {
	version, reads := uint64(0), 0
	var failure error
	r := settingsReader{version: func() uint64 { return version }, list: func(done func([]catalog.SettingValue, error)) {
		reads++
		done(make([]catalog.SettingValue, 1), failure)
	}}
	read := func(what string, times, want int) {
		t.Helper()
		reads = 0
		for range times {
			r.changed(func([]catalog.SettingValue, error) {})
		}
		if reads != want {
			t.Errorf("%s: %d of %d were read, want %d", what, reads, times, want)
		}
	}
	read("without a version", 10, 10)
	version = 5
	read("a new version", 1, 1)
	read("the same version", settingsSkipsMax, 0)
	read("the same version for long", settingsSkipsMax+1, 1)
	version, failure = 6, errors.New("no answer")
	read("after a failure", 3, 3)
	failure = nil
	read("when it is over", 2, 1)
}

func TestReplicasAreExactOnceTheyAreSet(t *testing.T) {
	f := newSettingsTest()
	v := storedValue(catalog.PlacementReplicas, 3)
	for _, c := range []struct {
		value int64
		set   bool
	}{{3, false}, {3, true}, {5, true}} {
		v.Value, v.Set = c.value, c.set
		f.refreshOnce(t, nil, v)
		if l := f.replication(); l.ReplicationFactor != int(c.value) || l.Exact != c.set || (f.placed.Replicas > 0) != c.set {
			t.Errorf("%+v: the node has %+v, and placement %d", c, l, f.placed.Replicas)
		}
	}
}

func TestTrustInClocksFollowsItsSetting(t *testing.T) {
	f := newSettingsTest()
	for text, want := range map[string]rollcall.Trust{
		"": rollcall.Never, "always": rollcall.Always, "never": rollcall.Never,
	} {
		value := storedValue(catalog.KVTrustClocks, 0)
		value.Text = text
		if f.refreshOnce(t, nil, value); f.trust != want {
			t.Errorf("the node trusts its clock %v, want %v", f.trust, want)
		}
	}
}

func TestOverloadControlFollowsItsSetting(t *testing.T) {
	f := newSettingsTest()
	for _, value := range []int64{1, 0, 1} {
		f.refreshOnce(t, nil, storedValue(catalog.OverloadControl, value))
		if got := f.overload.Unlimited.Load(); got != (value == 0) {
			t.Errorf("set to %d: unlimited is %v", value, got)
		}
	}
}
