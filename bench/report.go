package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// Report is the result of a run. `kiloraft bench -o json` prints it.
type Report struct {
	Workload     Workload     `json:"workload"`
	Clients      int          `json:"clients"`
	Keys         uint64       `json:"keys"`
	ValueBytes   int          `json:"value_size"`
	Distribution Distribution `json:"distribution"`
	Loaded       bool         `json:"loaded"`
	Rate         float64      `json:"rate"`           // 0: closed loop
	Prefix       string       `json:"prefix"`         // of the keys, escaped like a key
	YCSB         *YCSBRun     `json:"ycsb,omitempty"` // only of that workload

	Seconds     float64 `json:"seconds"` // length of the measured phase
	Interrupted bool    `json:"interrupted"`
	Ops         uint64  `json:"ops"` // that have ended in it without an error
	Errors      uint64  `json:"errors"`
	OpsPerSec   float64 `json:"ops_per_sec"`
	// NeverBegun counts the operations of an open loop that were due while no client was free. They
	// have no latency: if there are many, the percentiles look better than they are.
	NeverBegun uint64 `json:"never_begun"`
	// EndedLate counts the operations that were under way at the end. They are not in Ops, but in Latency and Errors.
	EndedLate uint64  `json:"ended_late"`
	Latency   Latency `json:"latency_ms"`

	Operations map[string]Figures `json:"operations"` // by kind
	Series     []Second           `json:"series"`
	FindRate   *RateSearch        `json:"find_rate,omitempty"` // only of a search; the rest is about one of its steps

	Puts        uint64   `json:"puts"` // with inserts
	Gets        uint64   `json:"gets"`
	Scans       uint64   `json:"scans"`
	Transfers   uint64   `json:"transfers"`
	Txns        uint64   `json:"txns"`
	Rows        uint64   `json:"rows"`
	NotFound    uint64   `json:"not_found"`
	FirstErrors []string `json:"first_errors"` // the first different errors, at most five
	// AttemptsPerTxn is 1 without conflicts; null: there were no transactions.
	AttemptsPerTxn *float64 `json:"attempts_per_txn"`

	Watch  *WatchFigures  `json:"watch,omitempty"`  // only of that workload
	Expiry *ExpiryFigures `json:"expiry,omitempty"` // only with a TTL

	Cluster     *Cluster    `json:"cluster"` // null: it did not answer
	Spread      *Spread     `json:"load"`    // null: it did not answer
	Generator   Generator   `json:"generator"`
	Notes       []string    `json:"notes"` // why the figures may be below what the cluster can do
	Environment Environment `json:"environment"`

	kinds []string // the keys of Operations, in order
	gets  uint64   // also those within other operations
}

// YCSBRun describes a workload of YCSB.
type YCSBRun struct {
	Name    string            `json:"name"`
	Ignored map[string]string `json:"ignored_properties"` // why each is not honored
}

// YCSBRun returns nil for other workloads.
func (c *Config) YCSBRun() *YCSBRun {
	if c.Workload != YCSB {
		return nil
	}
	return &YCSBRun{Name: c.Core.Name, Ignored: c.Core.Ignored}
}

// Err returns an error if an operation has failed, if the run has measured nothing, or if a search has found no rate.
func (r *Report) Err() error {
	switch {
	case r.Errors > 0:
		return fmt.Errorf("%s of %s operations failed; the first error: %s", words.Count(r.Errors),
			words.Count(r.Errors+r.Ops), r.FirstErrors[0])
	case r.Interrupted:
		return nil
	case r.emptyError() == nil && r.FindRate != nil && r.FindRate.Rate == 0:
		return fmt.Errorf("%s; at %s/s the p99 is %s ms, so raise --p99", r.FindRate.resultText(), RateText(r.Rate),
			threeDigits(r.Latency.P99))
	}
	return r.emptyError()
}

// emptyError returns an error if the figures say nothing about the cluster.
func (r *Report) emptyError() error {
	switch {
	case r.Ops == 0:
		return fmt.Errorf("no operation was answered in the %.3g s that were measured; "+
			"run `kiloraft status`, or raise --duration", r.Seconds)
	case r.Scans > 0 && r.Rows == 0:
		return errors.New("the scans found no keys; " + r.loadAdvice())
	}
	return nil
}

func (r *Report) loadAdvice() string {
	if r.Workload == YCSB {
		return "omit --skip-load to write all keys first"
	}
	return "pass --load to write all keys first"
}

// Latency has percentiles of latencies, in milliseconds.
type Latency struct {
	P50  float64 `json:"p50"`
	P95  float64 `json:"p95"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p999"`
	Max  float64 `json:"max"`
}

// Cluster is what all servers did during the measured phase. Figures that are unknown are null. An
// operation that writes two keys counts as two puts here.
type Cluster struct {
	Shards                 int      `json:"shards"`
	Nodes                  int      `json:"nodes"`
	FsyncsPerPut           *float64 `json:"fsyncs_per_put"`
	CommitsPerPut          *float64 `json:"commits_per_put"`
	GroupsPerRound         *float64 `json:"groups_per_round"`
	OperationsPerEntry     *float64 `json:"operations_per_entry"`
	RevisionsPerAllocation *float64 `json:"revisions_per_allocation"` // allocated by one request to the revision oracle
	ServerCPUMicrosPerOp   *float64 `json:"server_cpu_us_per_op"`
}

// Environment describes the machine and the program that run the benchmark.
type Environment struct {
	Cores    int    `json:"cores"`
	OS       string `json:"os"`
	Kernel   string `json:"kernel"` // empty: unknown
	Go       string `json:"go"`
	Kiloraft string `json:"kiloraft"` // version; the caller sets it
}

// CurrentEnvironment returns the environment of this process.
func CurrentEnvironment(kiloraft string) Environment {
	e := Environment{Cores: runtime.NumCPU(), OS: runtime.GOOS, Go: runtime.Version(), Kiloraft: kiloraft}
	if release, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		e.Kernel = strings.TrimSpace(string(release))
	}
	return e
}

// Progress is the progress of a run.
type Progress struct {
	Phase     string // "load", "warmup" or "run"; in a search "load", "step" or "step ended"
	Elapsed   time.Duration
	Of        time.Duration // length of the phase; 0 for "load"
	Done      uint64        // keys written, of Keys, for "load"; operations, of Config.Ops, for "run"
	Keys, Ops uint64
	Step      *RateStep // for the phases of a search; valid during the call
	// Since the last report of the phase. Latencies are for "run" only.
	OpsPerSec     float64
	P50, P99, Max time.Duration
	Errors        uint64 // since the start of the phase
}

func newProgress(elapsed, of, since time.Duration, recent tally) Progress {
	at := func(percentile float64) time.Duration {
		return time.Duration(recent.latency.ValueAtPercentile(percentile)) * time.Microsecond
	}
	p := Progress{Phase: "run", Elapsed: elapsed, Of: of, P50: at(50), P99: at(99),
		Max: time.Duration(recent.latency.Max()) * time.Microsecond, Errors: recent.errors}
	if since > 0 {
		p.OpsPerSec = float64(recent.ops) / since.Seconds()
	}
	return p
}

func newLatency(h *hdrhistogram.Histogram) Latency {
	at := func(percentile float64) float64 { return float64(h.ValueAtPercentile(percentile)) / 1e3 }
	return Latency{P50: at(50), P95: at(95), P99: at(99), P999: at(99.9), Max: float64(h.Max()) / 1e3}
}

// newReport describes a measured phase, in which the generator has used cpu. All clients have finished.
func (r *run) newReport(ctx context.Context, before *clusterCounters, cpu time.Duration, ended time.Time) *Report {
	c, t := r.config, r.records
	watch, expiry := r.finishWatchers(ctx, ended), r.finishExpiry()
	seconds := max(ended.Sub(r.schedule.measureStart), 1).Seconds()
	ops := func(op Op) uint64 { return t.kinds[op].ops }
	rep := &Report{
		Workload: c.Workload, Clients: c.Clients, Keys: c.Keys, ValueBytes: c.ValueBytes, Distribution: c.Distribution,
		Loaded: c.Load, Rate: c.Rate, Prefix: shard.FormatUserKey([]byte(c.Prefix)), YCSB: c.YCSBRun(),
		Seconds: seconds, Interrupted: ctx.Err() != nil,
		Ops: t.ops, Errors: t.errors, OpsPerSec: float64(t.ops) / seconds,
		NeverBegun: r.schedule.neverBegun(ended), EndedLate: t.endedLate,
		Operations: map[string]Figures{}, Series: t.series.finish(seconds),
		Puts: ops(OpPut) + ops(OpInsert), Gets: ops(OpGet), Scans: ops(OpScan), Transfers: ops(OpTransfer),
		Txns: ops(OpTxn),
		Rows: t.rows, NotFound: t.missing, FirstErrors: append([]string{}, t.texts...), Watch: watch, Expiry: expiry,
		Generator: r.newGenerator(cpu, seconds), Environment: CurrentEnvironment(""),
		gets: ops(OpGet) + ops(OpReadModifyWrite) + txnReads*ops(OpTxn),
	}
	all := newHistogram()
	for op, kind := range t.kinds {
		if latency := t.latencies[op]; latency != nil {
			name := c.opName(Op(op))
			rep.kinds = append(rep.kinds, name)
			rep.Operations[name] = Figures{kind.ops, kind.errors, float64(kind.ops) / seconds, newLatency(latency)}
			all.Merge(latency)
		}
	}
	rep.Latency = newLatency(all)
	if rep.Txns > 0 {
		rep.AttemptsPerTxn = new(float64(t.attempts) / float64(rep.Txns))
	}
	ctx = context.WithoutCancel(ctx) // the report of an interrupted run also has the servers' figures
	keysPut := rep.Puts + ops(OpReadModifyWrite) + 2*rep.Transfers + txnWrites*rep.Txns
	if rep.Cluster = clusterFigures(before, readCounters(ctx, c), rep.Ops, keysPut); rep.Cluster != nil {
		rep.Spread = readSpread(ctx, c, t.keys.keys, keysPut > 0)
	}
	rep.Notes = rep.notes(c.GoalP99 > 0)
	return rep
}
