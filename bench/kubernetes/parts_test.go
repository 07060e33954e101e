package kubernetes

import (
	"bytes"
	"compress/flate"
	"errors"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

func TestSchedule(t *testing.T) {
	for _, nodes := range []int{1, 2, 7, 5000} {
		s := (&Config{Version: Version133, Interval: 10 * time.Second}).newSchedule(time.Second, nodes)
		written := map[dueWrite]int{}
		for i := range 2 * s.total {
			w := s.write(i)
			if s.dueBefore(w.at) != i || s.dueBefore(w.at+1) != i+1 || uint64(w.slot) >= s.slots[w.resource] {
				t.Fatalf("%d nodes: write %d is %+v, and %d are due before it", nodes, i, w, s.dueBefore(w.at))
			}
			w.at = 0
			written[w]++
		}
		if uint64(len(written)) != s.total || s.dueBefore(21*time.Second) != 2*s.total {
			t.Errorf("%d nodes: %d of %d slots are written", nodes, len(written), s.total)
		}
	}
	// The largest one does not overflow.
	s := (&Config{Version: Version134, Interval: 10 * time.Minute}).newSchedule(0, maxNodes)
	if w := s.write(s.total - 1); s.dueBefore(w.at) != s.total-1 || w.at < 9*time.Minute {
		t.Errorf("the last write is %+v", w)
	}
}

func TestJudge(t *testing.T) {
	limit := Limit{ThresholdMillis: 250}
	if !limit.judge(&Report{Ops: 1, ListsFellBack: 1}).Passed {
		t.Error("a fast step fails")
	}
	for name, spoil := range map[string]func(*Report){
		"no writes":   func(r *Report) { r.Ops = 0 },
		"slow writes": func(r *Report) { r.Latency.P99 = 250 },
		"slow events": func(r *Report) { r.WatchLag.P99 = 250 },
		"an error":    func(r *Report) { r.Errors = 1 },
		"never begun": func(r *Report) { r.NeverBegun = 1 },
		"lost event":  func(r *Report) { r.LostEvents = 1 },
		"ended early": func(r *Report) { r.endedEarly = true },
	} {
		r := Report{Ops: 1}
		if spoil(&r); limit.judge(&r).Passed {
			t.Errorf("%s: the step passes", name)
		}
	}
}

// testWatch returns a watch of the leases of two nodes, which were written at revision 5.
func testWatch() (*watch, func(slot, number uint32, revision int64) *mvccpb.Event) {
	s := &step{run: &run{Config: DefaultConfig()}}
	c := s.newCollection(leases, LeaseBytes, 0)
	c.slots = make([]slot, 2)
	c.slots[0].position, c.slots[1].position = position{1, 5}, position{1, 5}
	return s.newWatch(&apiserver{run: s.run}, 0, c, 5), func(slot, number uint32, revision int64) *mvccpb.Event {
		w := write{slot, number}
		return &mvccpb.Event{
			Kv:     &mvccpb.KeyValue{Key: c.appendKey(nil, w), Value: c.appendValue(nil, w, 0), ModRevision: revision, Version: int64(number)},
			PrevKv: &mvccpb.KeyValue{Key: c.appendKey(nil, w), Value: c.appendValue(nil, w.previous(), 0), ModRevision: 5},
		}
	}
}

func TestEventBelowProgressIsReordered(t *testing.T) {
	w, event := testWatch()
	w.checker.progress(7)
	w.checker.event(event(0, 2, 7))
	if got := w.step.findings.counts(); got != [findingCount]uint64{reorderedEvent: 1} {
		t.Error(w.step.findings.texts())
	}
}

func TestCompactedEventsAreNotLost(t *testing.T) {
	w, event := testWatch()
	w.run.compacted.Store(20)
	withoutPrevKV := event(0, 2, 20)
	withoutPrevKV.PrevKv = nil
	if err := w.deliver([]*mvccpb.Event{withoutPrevKV}); !errors.Is(err, errCompacted) || w.checker.revision != 20 {
		t.Fatalf("%v at revision %d", err, w.checker.revision)
	}
	w.checker.event(event(0, 6, 21))
	w.checker.event(event(0, 8, 23)) // the check goes on
	slots := w.checker.slots
	slots[0].position, slots[1].position = position{8, 23}, position{4, 19}
	w.checker.finish()
	if got := w.step.findings.counts(); got != [findingCount]uint64{lostEvent: 1} {
		t.Error(w.step.findings.texts())
	}
}

func TestSilentWatchIsAnError(t *testing.T) {
	w, _ := testWatch()
	w.run.Timeout = time.Nanosecond
	w.stream.Store(new(pb.Watch_WatchClient(silentStream{})))
	if w.drain(t.Context(), 6) || w.step.findings.counts() != [findingCount]uint64{failedRequest: 1} {
		t.Error(w.step.findings.texts())
	}
}

// doc.go has these ratios.
func TestContentIsCompressible(t *testing.T) {
	for _, test := range []struct {
		size, count int
		least, most float64
	}{{LeaseBytes, 1, 1.5, 1.9}, {LeaseBytes, 7, 3.9, 4.5}, {10_000, 1, 5.1, 5.7}} {
		var values, compressed bytes.Buffer
		for seed := range test.count {
			values.Write(Content(uint64(seed), test.size))
		}
		w, _ := flate.NewWriter(&compressed, flate.DefaultCompression) // the level is valid
		if _, err := w.Write(values.Bytes()); err != nil || w.Close() != nil {
			t.Fatal(err)
		}
		if ratio := float64(values.Len()) / float64(compressed.Len()); ratio < test.least || ratio > test.most {
			t.Errorf("%+v: the ratio is %.2f", test, ratio)
		}
	}
}

func TestConfigIsChecked(t *testing.T) {
	for flag, spoil := range map[string]func(*Config){
		"--endpoints":          func(c *Config) { c.Endpoints = nil },
		"--nodes":              func(c *Config) { c.Nodes = 0 },
		"--apiservers":         func(c *Config) { c.APIServers = -1 },
		"--pod-size":           func(c *Config) { c.PodBytes = MaxObjectBytes + 1 },
		"--standing-size":      func(c *Config) { c.StandingBytes = 1 },
		"--pods-per-node":      func(c *Config) { c.PodsPerNode = maxStandingPods },
		"--lease-interval":     func(c *Config) { c.Interval = 0 },
		"--duration":           func(c *Config) { c.Duration = 0 },
		"--kubernetes-version": func(c *Config) { c.Version = "1.20" },
		"--quiet-resources":    func(c *Config) { c.QuietResources = -1 },
		"--check-interval":     func(c *Config) { c.CheckInterval = -1 },
		"--prefix":             func(c *Config) { c.Prefix = "/" },
		"--compact":            func(c *Config) { c.Compaction = "yes" },
	} {
		c := DefaultConfig()
		c.Endpoints = []string{"127.0.0.1:1"}
		if spoil(&c); c.Check() == nil || !strings.HasPrefix(c.Check().Error(), flag+": ") {
			t.Errorf("%s: %v", flag, c.Check())
		}
	}
}
