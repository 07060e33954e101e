package bench

import (
	"context"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// slowStore is a cluster for synctest. It serves a number of operations at a time, each for a fixed time.
type slowStore struct {
	Client
	slots    chan struct{}
	put, get time.Duration
	began    time.Time
	hang     [2]time.Duration // since began: no operation ends from the first time until the second
}

func newSlowStore(slots int, put time.Duration) *slowStore {
	return &slowStore{slots: make(chan struct{}, slots), put: put, get: put, began: time.Now()}
}

func (s *slowStore) serve(ctx context.Context, d time.Duration) error {
	s.slots <- struct{}{}
	time.Sleep(d)
	<-s.slots
	if now := time.Since(s.began); now >= s.hang[0] && now < s.hang[1] && !Sleep(ctx, s.hang[1]-now) {
		return ctx.Err()
	}
	return nil
}

func (s *slowStore) Put(ctx context.Context, _, _ []byte, _ ...client.CallOption) (shard.Revision, error) {
	return 1, s.serve(ctx, s.put)
}

func (s *slowStore) Get(ctx context.Context, _ []byte, _ ...client.CallOption) (client.KeyValue, error) {
	return client.KeyValue{}, s.serve(ctx, s.get)
}

// timedConfig warms up for 2 s and measures for 4 s.
func timedConfig() Config {
	c := config(Put)
	c.Warmup, c.Duration, c.Timeout = 2*time.Second, 4*time.Second, 15*time.Second
	return c
}

func text(r *Report) string {
	var b strings.Builder
	_ = r.WriteText(&b)
	return b.String()
}

func opsOf(series []Second) (ops []uint64) {
	for _, s := range series {
		ops = append(ops, s.Ops)
	}
	return ops
}

func TestRateFarAboveTheCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := timedConfig()
		c.Rate = 10_000
		r := mustRun(t, t.Context(), newSlowStore(1, 10*time.Millisecond), c)
		if r.Ops != 400 || r.OpsPerSec != 100 || r.Latency.P50 < 3900 || r.NeverBegun < 59_000 || r.Err() != nil {
			t.Errorf("%s", text(r))
		}
	})
}

func TestHangShows(t *testing.T) {
	for name, test := range map[string]struct {
		from, until time.Duration // in seconds
		maxMillis   float64
		series      []uint64
		errors      uint64
		failure     string
	}{
		"in the warmup alone": {from: 0, until: 1, maxMillis: 10, series: []uint64{400, 400, 400, 400}},
		"from the warmup on":  {from: 1, until: 4, maxMillis: 3010, series: []uint64{0, 0, 400, 400}},
		"beyond the end":      {from: 4, until: 9, maxMillis: 5010, series: []uint64{400, 400, 0, 0}},
		"beyond the timeout": {from: 4, until: 99, maxMillis: 10, series: []uint64{400, 400, 0, 0}, errors: 4,
			failure: "timed out"},
		"for the whole run": {from: 1, until: 8, maxMillis: 7010, series: []uint64{0, 0, 0, 0},
			failure: "no operation was answered"},
		"for good, in the warmup": {from: 1, until: 99, series: []uint64{0, 0, 0, 0}, errors: 4, failure: "timed out"},
	} {
		synctest.Test(t, func(t *testing.T) {
			store := newSlowStore(4, 10*time.Millisecond)
			store.hang = [2]time.Duration{test.from * time.Second, test.until * time.Second}
			r := mustRun(t, t.Context(), store, timedConfig())
			err := r.Err()
			if r.Seconds != 4 || math.Abs(r.Latency.Max-test.maxMillis) > test.maxMillis/500 ||
				r.Errors != test.errors ||
				!slices.Equal(opsOf(r.Series), test.series) ||
				strings.Contains(text(r), "\nstall ") != slices.Contains(test.series, 0) ||
				(err != nil) != (test.failure != "") || (err != nil && !strings.Contains(err.Error(), test.failure)) {
				t.Errorf("%s: %v, series %v\n%s", name, err, opsOf(r.Series), text(r))
			}
		})
	}
}

func TestLowRatesMeasureTheWholeDuration(t *testing.T) {
	for rate, ops := range map[float64]uint64{3: 12, 1: 4, 0.3: 2, 0.1: 1, 1e-300: 1} {
		synctest.Test(t, func(t *testing.T) {
			c, store := timedConfig(), newSlowStore(4, time.Millisecond)
			c.Rate = rate
			r := mustRun(t, t.Context(), store, c)
			if r.Ops != ops || r.Seconds != 4 || time.Since(store.began) != 6*time.Second || r.NeverBegun != 0 ||
				r.Err() != nil ||
				strings.Contains(c.Intro()+text(r), " 0/s") || strings.Contains(text(r), "stall") {
				t.Errorf("%s\n%s", c.Intro(), text(r))
			}
		})
	}
}

func TestNumberOfOperationsEndsARun(t *testing.T) {
	for rate, seconds := range map[float64]float64{0: 0.25, 50: 2} {
		synctest.Test(t, func(t *testing.T) {
			c := config(Put)
			c.Ops, c.Rate = 100, rate
			r := mustRun(t, t.Context(), newSlowStore(4, 10*time.Millisecond), c)
			if r.Ops != 100 || r.Seconds != seconds || r.NeverBegun != 0 {
				t.Errorf("%s", text(r))
			}
		})
	}
}

func TestEachKindAndEachSecondHasItsLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store := timedConfig(), newSlowStore(4, 2*time.Millisecond)
		c.Workload, c.Mix, c.Duration, store.get = Mixed, ReadPercent(90), 9500*time.Millisecond, time.Millisecond
		store.hang = [2]time.Duration{3100 * time.Millisecond, 3600 * time.Millisecond}
		r := mustRun(t, t.Context(), store, c)
		get, put := r.Operations["get"], r.Operations["put"]
		if math.Abs(float64(get.Ops)/float64(r.Ops)-0.9) > 0.01 || get.Ops+put.Ops != r.Ops || get.Latency.P99 != 1 ||
			put.Latency.P50 != 2 || !strings.Contains(text(r), "\n  put     p50 2.0 ") {
			t.Errorf("%s", text(r))
		}
		var sum uint64
		for i, s := range r.Series {
			sum += s.Ops
			if s.Second != i+1 || s.Latency.P50 != 1 || (s.Latency.Max > 2) != (i == 1) ||
				(s.OpsPerSec < 3000) != (i == 1) {
				t.Errorf("%+v", s)
			}
		}
		if len(r.Series) != 10 || sum != r.Ops {
			t.Errorf("%d seconds have %d of %d operations", len(r.Series), sum, r.Ops)
		}
	})
}

func TestScanOfNoKeysFails(t *testing.T) {
	r := Report{Ops: 5, Scans: 5}
	if err := r.Err(); err == nil || !strings.Contains(err.Error(), "--load") {
		t.Error(err)
	}
	if r.Rows = 1; r.Err() != nil {
		t.Error(r.Err())
	}
}

// callSizes notes the bytes of the largest call of a load.
type callSizes struct {
	Client
	most int
}

func (c *callSizes) MultiPut(_ context.Context, pairs []client.KeyValue, _ ...client.CallOption) ([]shard.Revision,
	[]error) {
	c.most = max(c.most, len(pairs)*len(pairs[0].Value))
	return nil, make([]error, len(pairs))
}

func TestLoadBoundsTheBytesOfACall(t *testing.T) {
	for size, want := range map[int]int{0: 0, 256: 32 * 256, 10_000: 130_000, 1 << 20: 1 << 20} {
		c, store := config(Get), &callSizes{}
		c.ValueBytes, c.Clients = size, 1
		if err := load(t.Context(), store, &c, newDataset(&c)); err != nil || store.most != want {
			t.Errorf("values of %d bytes: a call has %d: %v", size, store.most, err)
		}
	}
}

func TestSpread(t *testing.T) {
	for _, test := range []struct {
		workload      Workload
		nodes, shards int
		keys          uint64
		want          Spread
		note          string
	}{
		{Put, 6, 1, 500, Spread{1, 1, 3}, "3 of 6 nodes were idle; to measure the whole cluster, pass --shards 24"},
		{Get, 3, 1, 500, Spread{1, 1, 1}, "2 of 3 nodes were idle"},
		{Put, 3, 1, 500, Spread{1, 1, 3}, "2 of 3 nodes led no shard"},
		{Put, 6, 12, 1, Spread{1, 1, 3}, "--shards"},
		{Put, 6, 12, 500, Spread{12, 6, 6}, ""},
		{Get, 3, 2, 500, Spread{2, 2, 2}, ""},
		{Put, 1, 1, 500, Spread{1, 1, 1}, ""},
	} {
		c := config(test.workload)
		c.Prefix, c.Keys, c.Ops = "p/", test.keys, 1000
		status := &kiloraftpb.StatusResponse{Shards: 20}
		for id := range uint64(test.nodes) {
			status.NodeInfos = append(status.NodeInfos, &kiloraftpb.NodeInfo{Id: id + 1, Live: true})
		}
		var shards []*kiloraftpb.ShardInfo
		for i, start := range append([][]byte{nil}, c.SplitKeys(test.shards)...) {
			d := &kiloraftpb.Descriptor{Start: shard.UserKey(start)}
			for j := range min(3, test.nodes) {
				d.Replicas = append(d.Replicas, &kiloraftpb.Replica{Node: uint64((i+j)%test.nodes + 1)})
			}
			shards = append(shards, &kiloraftpb.ShardInfo{Descriptor_: d, LeaderNode: d.Replicas[0].Node})
		}
		c.Status = func(context.Context) (*kiloraftpb.StatusResponse, error) { return status, nil }
		c.Shards = func(context.Context) ([]*kiloraftpb.ShardInfo, error) { return shards, nil }
		r := mustRun(t, t.Context(), newFakeClient(), c)
		if all := text(r); *r.Spread != test.want || !strings.Contains(all, test.note) ||
			strings.Contains(all, "--shards") != (test.note != "") {
			t.Errorf("%+v:\n%s", test, all)
		}
	}
}

func TestKeySampleIsBoundedAndEven(t *testing.T) {
	var s keySample
	for key := range uint64(5 * maxSampledKeys) {
		s.add(key)
	}
	for i, key := range s.keys {
		if key != uint64(8*i+7) {
			t.Fatalf("key %d of the sample is %d", i, key)
		}
	}
	if len(s.keys) != 5*maxSampledKeys/8 {
		t.Errorf("the sample has %d keys", len(s.keys))
	}
}

func TestFindRate(t *testing.T) {
	for name, test := range map[string]struct {
		clients     int
		goal        time.Duration
		least, most int
		limit       Limit
	}{
		"a saturated cluster":            {64, 20 * time.Millisecond, 375, 404, LimitCluster},
		"a goal that the clients shield": {8, 300 * time.Millisecond, 375, 410, LimitCluster},
		"a goal longer than a step":      {8, time.Minute, 375, 410, LimitCluster},
		"too few clients":                {1, 20 * time.Millisecond, 93, 101, LimitClients},
		"a goal that no rate meets":      {8, 5 * time.Millisecond, 0, 0, LimitCluster},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, shown := timedConfig(), 0
			c.Clients, c.GoalP99 = test.clients, test.goal
			c.Progress = func(p Progress) {
				if p.Phase == "step ended" && strings.Contains(p.String(), " p99 ") {
					shown++
				}
			}
			r := mustRun(t, t.Context(), newSlowStore(4, 10*time.Millisecond), c)
			s := r.FindRate
			if s.Rate < test.least || s.Rate > test.most || s.LimitedBy != test.limit || shown != len(s.Steps) ||
				shown > 11 ||
				s.GeneratorWasLimit != (test.limit != LimitCluster) || (r.Err() != nil) != (s.Rate == 0) ||
				(s.Rate > 0 && r.Rate != float64(s.Rate)) {
				t.Errorf("%s: %v after %d steps\n%s", name, r.Err(), shown, text(r))
			}
		})
	}
}

// The steps are scripted here, because a test cannot use up its CPU.
func TestFindRateEnds(t *testing.T) {
	for name, test := range map[string]struct {
		step  func(rate float64, r *Report)
		limit Limit
		steps int
	}{
		"every rate passes": {func(float64, *Report) {}, "", MaxRateSteps - 1},
		"no answer":         {func(_ float64, r *Report) { r.Ops = 0 }, "", 1},
		"errors":            {func(_ float64, r *Report) { r.Errors = 1 }, LimitCluster, 4},
		"no CPU": {func(_ float64, r *Report) {
			r.Latency.P99, r.Generator = 50, Generator{Cores: 2, CoresUsed: 1.9, FromSendP99Millis: 50}
		}, LimitCPU, 4},
		"late timers": {func(_ float64, r *Report) { r.Latency.P99, r.Generator.OversleptP99Millis = 50, 40 }, LimitCPU,
			4},
		"stalls": {func(_ float64, r *Report) { r.Latency.P99 = 50 }, LimitCluster, 4},
	} {
		c := config(Put)
		c.GoalP99 = 20 * time.Millisecond
		r, err := findRate(t.Context(), c, func(step Config) (*Report, error) {
			r := &Report{Ops: 500, OpsPerSec: 100}
			test.step(step.Rate, r)
			return r, nil
		})
		if err != nil || r.FindRate.LimitedBy != test.limit || len(r.FindRate.Steps) != test.steps {
			t.Errorf("%s: %v, limited by %q after %d steps", name, err, r.FindRate.LimitedBy, len(r.FindRate.Steps))
		}
	}
}

func TestInterruptedSearchReportsItsBestStep(t *testing.T) {
	for _, after := range []time.Duration{13, 16} { // in the warmup of the third step, and after it
		synctest.Test(t, func(t *testing.T) {
			c := timedConfig()
			c.GoalP99 = 20 * time.Millisecond
			ctx, cancel := context.WithTimeout(t.Context(), after*time.Second)
			defer cancel()
			r := mustRun(t, ctx, newSlowStore(4, 10*time.Millisecond), c)
			if !r.Interrupted || r.Rate != 300 || r.FindRate.Rate != 300 ||
				!strings.Contains(text(r), "a higher rate may") {
				t.Errorf("%s", text(r))
			}
		})
	}
}
