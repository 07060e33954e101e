package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeClient is a cluster in memory. fail, unless nil, returns the errors of operations.
type fakeClient struct {
	mu     sync.Mutex
	values map[string][]byte
	fail   func(op string) error
	calls  atomic.Int64
	onCall func() // called before every operation
}

func newFakeClient() *fakeClient { return &fakeClient{values: map[string][]byte{}} }

func (s *fakeClient) call(op string) error {
	s.calls.Add(1)
	if s.onCall != nil {
		s.onCall()
	}
	if s.fail != nil {
		return s.fail(op)
	}
	return nil
}

func (s *fakeClient) Get(_ context.Context, key []byte, _ ...client.CallOption) (client.KeyValue, error) {
	if err := s.call("get"); err != nil {
		return client.KeyValue{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := s.values[string(key)]
	if !ok {
		return client.KeyValue{}, client.ErrNotFound
	}
	return client.KeyValue{Key: key, Value: v}, nil
}

func (s *fakeClient) Put(_ context.Context, key, value []byte, _ ...client.CallOption) (shard.Revision, error) {
	if err := s.call("put"); err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values[string(key)] = append([]byte(nil), value...)
	return 1, nil
}

func (s *fakeClient) MultiPut(ctx context.Context, pairs []client.KeyValue, _ ...client.CallOption) ([]shard.Revision, []error) {
	errs := make([]error, len(pairs))
	for i, p := range pairs {
		_, errs[i] = s.Put(ctx, p.Key, p.Value)
	}
	return make([]shard.Revision, len(pairs)), errs
}

func (s *fakeClient) Batch(_ context.Context, b client.BatchRequest, _ ...client.CallOption) (client.BatchResult, error) {
	if err := s.call("batch"); err != nil {
		return client.BatchResult{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, put := range b.Then {
		s.values[string(put.Key)] = bytes.Clone(put.Value)
	}
	return client.BatchResult{Held: true, Revision: 1}, nil
}

func (s *fakeClient) Scan(_ context.Context, o client.ScanOptions) iter.Seq2[client.KeyValue, error] {
	return func(yield func(client.KeyValue, error) bool) {
		if err := s.call("scan"); err != nil {
			yield(client.KeyValue{}, err)
			return
		}
		for range o.Limit {
			if !yield(client.KeyValue{Key: o.Start}, nil) {
				return
			}
		}
	}
}

func newTestRun(c *Config, store Client) *run { return newRun(c, store, newDataset(c)) }

func mustRun(t *testing.T, ctx context.Context, store Client, c Config) *Report {
	t.Helper()
	r, err := Run(ctx, store, c)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// runUntil runs c until done reports true before an operation. Runs that end at a time would
// measure nothing on a busy machine.
func runUntil(t *testing.T, store *fakeClient, c Config, done func() bool) *Report {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	store.onCall = func() {
		if done() {
			cancel()
		}
	}
	return mustRun(t, ctx, store, c)
}

// runOps runs c for n operations, including those of the load.
func runOps(t *testing.T, store *fakeClient, c Config, n int64) *Report {
	t.Helper()
	return runUntil(t, store, c, func() bool { return store.calls.Load() >= n })
}

func config(w Workload) Config {
	return Config{Workload: w, Clients: 4, Duration: time.Hour, Keys: 500, ValueBytes: 64,
		Distribution: Uniform, Timeout: 5 * time.Second}
}

func TestWorkloads(t *testing.T) {
	for _, w := range Workloads {
		if w == Watch {
			continue // see TestWatch
		}
		if w == Txn {
			continue // TestTxns: a fake cannot make a client.Tx
		}
		for _, d := range Distributions {
			t.Run(fmt.Sprintf("%s/%s", w, d), func(t *testing.T) {
				store := newFakeClient()
				c := config(w)
				c.Distribution, c.Load = d, true
				r := runOps(t, store, c, int64(c.Keys)+400)
				if r.Ops == 0 || r.Errors != 0 || r.NotFound != 0 || r.Ops != r.Puts+r.Gets+r.Scans+r.Transfers {
					t.Errorf("report: %+v", r)
				}
				mixed := w == Mixed || w == Reads
				if (w == Put || mixed) != (r.Puts > 0) || (w == Get || mixed) != (r.Gets > 0) || (w == Scan) != (r.Scans > 0) ||
					(w == Transfer) != (r.Transfers > 0) || w == Reads && r.Puts > r.Gets/5 {
					t.Errorf("%d puts, %d gets, %d scans, %d transfers", r.Puts, r.Gets, r.Scans, r.Transfers)
				}
				if r.Rows != r.Scans*ScanRows {
					t.Errorf("%d rows of %d scans", r.Rows, r.Scans)
				}
				if len(store.values) != int(c.Keys) {
					t.Errorf("%d keys in the store, want %d: a workload left the loaded keys", len(store.values), c.Keys)
				}
				l := r.Latency
				if l.P50 <= 0 || l.P50 > l.P95 || l.P95 > l.P99 || l.P99 > l.P999 || l.P999 > l.Max {
					t.Errorf("latency: %+v", l)
				}
			})
		}
	}
}

func TestOperationsAllocateNothing(t *testing.T) {
	for _, w := range []Workload{Put, Transfer} {
		c := config(w)
		o := newExecutor(newTestRun(&c, instantClient{}), 0)
		if got := testing.AllocsPerRun(100, func() { o.execute(context.Background()) }); got != 0 {
			t.Errorf("%s: an operation costs %g allocations", w, got)
		}
	}
}

func TestMissesAreErrorsOnlyAfterLoad(t *testing.T) {
	r := runOps(t, newFakeClient(), config(Get), 200)
	if r.Errors != 0 || r.NotFound == 0 || r.NotFound != r.Gets {
		t.Errorf("without load: %+v", r)
	}
	store := newFakeClient()
	store.fail = func(op string) error {
		if op == "get" {
			return client.ErrNotFound
		}
		return nil
	}
	c := config(Get)
	c.Load = true
	r = runOps(t, store, c, int64(c.Keys)+200)
	if r.Errors == 0 || r.Ops != 0 || len(r.FirstErrors) != 1 {
		t.Errorf("after load: %+v", r)
	}
}

func TestErrorsAreCountedAndFirstOnesShown(t *testing.T) {
	store := newFakeClient()
	var n atomic.Int64
	store.fail = func(string) error {
		if i := n.Add(1); i%2 == 0 {
			return &client.OpError{Op: "put", Key: fmt.Append(nil, i), Err: fmt.Errorf("%w %d", context.DeadlineExceeded, i/2%3)}
		}
		return nil
	}
	r := runOps(t, store, config(Put), 300)
	slices.Sort(r.FirstErrors)
	if r.Errors == 0 || r.Ops == 0 || !slices.Equal(r.FirstErrors, []string{"timed out 0", "timed out 1", "timed out 2"}) { // errors that differ by the key are the same
		t.Errorf("%d ops, %d errors, shown %q", r.Ops, r.Errors, r.FirstErrors)
	}
}

func TestLoadRepeatsWhatPasses(t *testing.T) {
	store := newFakeClient()
	var n atomic.Int64
	store.fail = func(string) error {
		switch n.Add(1) % 7 {
		case 0:
			return shard.ErrBusy
		case 3:
			return fmt.Errorf("wrapped: %w", shard.ErrUndetermined)
		}
		return nil
	}
	c := config(Put)
	if err := load(context.Background(), store, &c, newDataset(&c)); err != nil {
		t.Fatal(err)
	}
	if len(store.values) != int(c.Keys) {
		t.Errorf("%d keys were loaded, want %d", len(store.values), c.Keys)
	}
}

func TestLoadStopsAtWhatDoesNotPass(t *testing.T) {
	store := newFakeClient()
	store.fail = func(string) error { return &shard.InvalidError{Field: "value", Reason: "is too long"} }
	c := config(Get)
	c.Load = true
	_, err := Run(context.Background(), store, c)
	var invalid *shard.InvalidError
	if !errors.As(err, &invalid) {
		t.Errorf("error: %v", err)
	}
}

// With a rate, latency counts from the time an operation was due. So a stall shows in all
// operations that it has delayed, not in one per client.
func TestOpenLoopCountsFromTheIntendedStart(t *testing.T) {
	store := newFakeClient()
	var stalled sync.Once
	const stall = 100 * time.Millisecond
	store.fail = func(string) error {
		stalled.Do(func() { time.Sleep(stall) })
		return nil
	}
	c := config(Put)
	c.Clients, c.Rate, c.Duration = 1, 1000, 200*time.Millisecond
	r := mustRun(t, context.Background(), store, c)
	// Half of the operations were due during the stall. Half of those waited for half of its length
	// or longer.
	if r.Latency.P95 < float64(stall.Milliseconds())/2 {
		t.Errorf("p95 is %.1f ms, though a stall of %v delayed half of the operations", r.Latency.P95, stall)
	}
}

func TestInterrupt(t *testing.T) {
	c := config(Put)
	c.Duration = time.Hour
	ctx, cancel := context.WithCancel(context.Background())
	store := newFakeClient()
	store.fail = func(string) error {
		if store.calls.Load() == 1000 {
			cancel()
		}
		return ctx.Err()
	}
	r := mustRun(t, ctx, store, c)
	if !r.Interrupted || r.Ops == 0 || r.Errors != 0 {
		t.Errorf("report: %+v", r)
	}

	c.Warmup = time.Hour
	if _, err := Run(ctx, newFakeClient(), c); !errors.Is(err, context.Canceled) {
		t.Errorf("interrupted during warmup: %v", err)
	}
	c.Load = true
	if _, err := Run(ctx, newFakeClient(), c); !errors.Is(err, context.Canceled) {
		t.Errorf("interrupted during load: %v", err)
	}
}

func TestProgress(t *testing.T) {
	c := config(Put)
	var seen atomic.Bool
	var got []Progress
	c.Progress = func(p Progress) {
		got = append(got, p)
		seen.Store(p.OpsPerSec > 0)
	}
	r := runUntil(t, newFakeClient(), c, seen.Load)
	if len(got) == 0 || got[0].Phase != "run" || got[0].OpsPerSec <= 0 || got[0].Max <= 0 {
		t.Fatalf("progress: %+v", got)
	}
	if line := got[0].String(); !strings.Contains(line, "/s  p50 ") || !strings.Contains(line, "errors 0") {
		t.Errorf("line: %s", line)
	}
	// Together the reports of progress cover the whole run, also its last, shorter part.
	var counted, last float64
	for _, p := range got {
		counted += p.OpsPerSec * (p.Elapsed.Seconds() - last)
		last = p.Elapsed.Seconds()
	}
	if math.Abs(counted-float64(r.Ops)) > 1 || r.Latency.Max < float64(got[0].Max)/1e6-0.01 {
		t.Errorf("progress counts %.1f operations: %+v, the report %+v", counted, got, r)
	}
}

func TestNextProgress(t *testing.T) {
	c := config(Put)
	c.Warmup, c.ProgressInterval = 7*time.Second, 5*time.Second
	start := time.Now()
	r := &run{config: &c, schedule: newSchedule(start, &c)}
	for now, want := range map[time.Duration]time.Duration{0: 5, 5*time.Second + 3: 12, 7 * time.Second: 12,
		9 * time.Second: 12, 12*time.Second + 9: 17} {
		if got := r.nextProgress(start.Add(now)).Sub(start); got != want*time.Second {
			t.Errorf("after %v the next report is at %v, not %d s", now, got, want)
		}
	}
}

func TestValues(t *testing.T) {
	v := newValues(256, 7)
	r := rand.New(rand.NewPCG(1, 2))
	a, b := v.pick(r), v.pick(r)
	if len(a) != 256 || cap(a) != 256 || bytes.Equal(a, b) {
		t.Error("values are of the wrong size, or all the same")
	}
	if empty := newValues(0, 7); len(empty.pick(r)) != 0 {
		t.Error("an empty value is not empty")
	}
}

func TestZipf(t *testing.T) {
	const keys, draws = 1000, 200_000
	z := newZipf(keys)
	r := rand.New(rand.NewPCG(1, 2))
	counts := make([]int, keys)
	for range draws {
		counts[z.next(r)]++
	}
	for _, rank := range []int{0, 1, 9, 99} {
		want := draws * math.Pow(float64(rank+1), -zipfTheta) / z.zetan
		if got := float64(counts[rank]); got < want*0.7 || got > want*1.4 {
			t.Errorf("rank %d was drawn %.0f times, expected about %.0f", rank, got, want)
		}
	}
	for _, few := range []uint64{1, 2, 3} {
		z := newZipf(few)
		for range 1000 {
			if k := z.next(r); k >= few {
				t.Fatalf("key %d of %d", k, few)
			}
		}
	}
	// The integral is as exact as the sum.
	exact := zeta(zetaExact)
	for k := uint64(zetaExact + 1); k <= zetaExact+1000; k++ {
		exact += math.Pow(float64(k), -zipfTheta)
	}
	if got := zeta(zetaExact + 1000); math.Abs(got-exact) > 1e-6 {
		t.Errorf("zeta beyond the exact part is %v, want %v", got, exact)
	}
}

func TestSequenceWrapsAround(t *testing.T) {
	s := newChooser(Sequential, 3)
	var got []uint64
	for range 5 {
		got = append(got, s.next(nil))
	}
	if fmt.Sprint(got) != "[0 1 2 0 1]" {
		t.Errorf("keys %v", got)
	}
}

func TestCheckNamesTheFlag(t *testing.T) {
	for flag, change := range map[string]func(*Config){
		"workload":       func(c *Config) { c.Workload = "ycsb-z" },
		"--distribution": func(c *Config) { c.Distribution = "normal" },
		"--clients":      func(c *Config) { c.Clients = 0 },
		"--duration":     func(c *Config) { c.Duration = 0 },
		"--warmup":       func(c *Config) { c.Warmup = -1 },
		"--keys":         func(c *Config) { c.Keys = 0 },
		"--value-size":   func(c *Config) { c.ValueBytes = shard.ValueBytesMax + 1 },
		"--rate":         func(c *Config) { c.Rate = math.NaN() },
		"--timeout":      func(c *Config) { c.Timeout = 0 },
	} {
		c := config(Put)
		change(&c)
		var invalid *shard.InvalidError
		if _, err := Run(context.Background(), newFakeClient(), c); !errors.As(err, &invalid) || invalid.Field != flag {
			t.Errorf("%s: %v", flag, err)
		}
	}
}

func status(incarnation uint64, counters map[string]float64) *kiloraftpb.StatusResponse {
	return &kiloraftpb.StatusResponse{Shards: 9, NodeInfos: []*kiloraftpb.NodeInfo{
		{Id: 1, Live: true, Incarnation: incarnation, Counters: counters},
		{Id: 2, Live: true, Incarnation: 1, Counters: counters},
		{Id: 3, Live: false},
	}}
}

func counters(x float64) map[string]float64 {
	return map[string]float64{"wal_syncs_total": x, "commits_total": 2 * x, "rounds_total": 10 * x, "groups_in_rounds_total": 45 * x,
		"entries_total": 5 * x, "operations_total": 10 * x,
		"revision_requests_total": 3 * x, "revisions_allocated_total": 24 * x, "process_cpu_seconds_total": x / 1000}
}

func TestClusterFigures(t *testing.T) {
	var asked atomic.Int64
	c := config(Put)
	c.Status = func(context.Context) (*kiloraftpb.StatusResponse, error) {
		return status(1, counters(float64(100*asked.Add(1)))), nil
	}
	r := runUntil(t, newFakeClient(), c, func() bool { return asked.Load() > 0 })
	if r.Cluster == nil || asked.Load() != 2 {
		t.Fatalf("%+v after %d requests", r, asked.Load())
	}
	f := r.Cluster
	if f.Shards != 9 || f.Nodes != 2 || *f.FsyncsPerPut != 200/float64(r.Puts) || *f.GroupsPerRound != 4.5 || *f.OperationsPerEntry != 2 || *f.RevisionsPerAllocation != 8 ||
		math.Abs(*f.ServerCPUMicrosPerOp-200_000/float64(r.Ops)) > 1e-6 {
		t.Errorf("figures: %+v", f)
	}

	state := func(s *kiloraftpb.StatusResponse) *clusterCounters {
		return readCounters(context.Background(), &Config{Status: func(context.Context) (*kiloraftpb.StatusResponse, error) { return s, nil }})
	}
	if f := clusterFigures(state(status(1, counters(1))), state(status(2, counters(5))), 10, 10); f.FsyncsPerPut != nil || f.Shards != 9 {
		t.Errorf("figures across a restart: %+v", f)
	}
	if f := clusterFigures(state(status(1, nil)), state(status(1, nil)), 10, 10); f.FsyncsPerPut != nil {
		t.Errorf("figures without counters: %+v", f)
	}
	// Servers that allocate no revisions during the run.
	withoutAllocations := func(x float64) map[string]float64 {
		c := counters(x)
		c["revision_requests_total"], c["revisions_allocated_total"] = 7, 9
		return c
	}
	if f := clusterFigures(state(status(1, withoutAllocations(1))), state(status(1, withoutAllocations(2))), 10, 10); f.RevisionsPerAllocation != nil {
		t.Errorf("figures of a run without allocations: %+v", f)
	}
	if f := clusterFigures(state(status(1, counters(1))), state(status(1, counters(2))), 10, 0); f.FsyncsPerPut != nil || f.ServerCPUMicrosPerOp == nil {
		t.Errorf("figures of a run without puts: %+v", f)
	}
	if f := clusterFigures(nil, nil, 10, 10); f != nil {
		t.Errorf("figures of a cluster that does not answer: %+v", f)
	}
}

func TestReportTexts(t *testing.T) {
	ratio := func(v float64) *float64 { return &v }
	r := &Report{Workload: Put, Seconds: 30, Ops: 1_236_090, OpsPerSec: 41_203, Latency: Latency{4.9, 11.8, 17.2, 31, 144},
		FirstErrors: []string{"put: busy"}, Rate: 50_000, NeverBegun: 7, Interrupted: true,
		Cluster:     &Cluster{Shards: 48, Nodes: 3, FsyncsPerPut: ratio(0.27), RevisionsPerAllocation: ratio(16.24), ServerCPUMicrosPerOp: ratio(31)},
		Environment: Environment{Cores: 2, OS: "linux", Kernel: "6.18", Go: "go1.26.8", Kiloraft: "0.1.0 (a1b2c3d)"}}
	var b bytes.Buffer
	if err := r.WriteText(&b); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"put       1,236,090 in 30.0 s   41,203/s   0 errors\n",
		"latency   p50 4.9   p95 11.8   p99 17.2   p99.9 31.0   max 144 ms\n",
		"cluster   0.27 fsyncs per put, 16.2 revisions per allocation, 31 µs server CPU per operation\n",
		"machine   2 cores, linux 6.18, go1.26.8, kiloraft 0.1.0 (a1b2c3d)\n",
		"rate      asked for 50,000/s; 7 operations were due but never started\n",
		"error     put: busy\n",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no line %q in\n%s", want, b.String())
		}
	}
	out, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"ops":1236090`, `"errors":0`, `"ops_per_sec":41203`, `"latency_ms":{"p50":4.9,"p95":11.8,"p99":17.2,"p999":31,"max":144}`} {
		if !strings.Contains(string(out), want) {
			t.Errorf("no %s in %s", want, out)
		}
	}
	c := config(Put)
	c.Keys, c.Clients, c.ValueBytes = 1_000_000, 256, 256
	if got, want := c.Intro(), "1,000,000 keys, 256 B values, uniform, 256 clients, closed loop"; got != want {
		t.Errorf("intro %q, want %q", got, want)
	}
	load := Progress{Phase: "load", Elapsed: 5 * time.Second, Done: 250_000, Keys: 1_000_000, OpsPerSec: 50_000}
	if got, want := load.String(), "   5s  loading 250,000 of 1,000,000 keys  50,000/s  15s left   ▇▇▇▇▇▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁"; got != want {
		t.Errorf("progress %q, want %q", got, want)
	}
	silent := Progress{Phase: "run", Elapsed: 5 * time.Second, Of: 10 * time.Second, Errors: 3}
	if got, want := silent.String(), "   5s  0/s  no responses  errors 3   ▇▇▇▇▇▇▇▇▇▇▁▁▁▁▁▁▁▁▁▁"; got != want {
		t.Errorf("progress %q, want %q", got, want)
	}
}

// BenchmarkClientLoop measures what the generator spends on an operation, from the schedule to the histograms.
func BenchmarkClientLoop(b *testing.B) {
	c := &Config{Workload: Put, Clients: 1, Distribution: Uniform, Keys: 1e6, ValueBytes: 256, Timeout: time.Second,
		Duration: time.Hour, Ops: uint64(b.N)}
	r := newTestRun(c, instantClient{})
	r.schedule = newSchedule(time.Now(), c)
	b.ReportAllocs()
	b.ResetTimer()
	r.runClient(b.Context(), 0)
}

// instantClient answers immediately.
type instantClient struct{ Client }

func (instantClient) Put(context.Context, []byte, []byte, ...client.CallOption) (shard.Revision, error) {
	return 1, nil
}

func (instantClient) Batch(context.Context, client.BatchRequest, ...client.CallOption) (client.BatchResult, error) {
	return client.BatchResult{}, nil
}
