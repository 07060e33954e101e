package bench

import (
	"context"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Report is the result of a run. `kiloraft bench -o json` prints it.
type Report struct {
	Workload     Workload     `json:"workload"`
	Clients      int          `json:"clients"`
	Keys         uint64       `json:"keys"`
	ValueBytes   int          `json:"value_size"`
	Distribution Distribution `json:"distribution"`
	Loaded       bool         `json:"loaded"`
	Rate         float64      `json:"rate"` // 0: closed loop

	Seconds     float64 `json:"seconds"` // length of the measured phase, up to its last answer
	Interrupted bool    `json:"interrupted"`
	Ops         uint64  `json:"ops"` // without an error
	Errors      uint64  `json:"errors"`
	OpsPerSec   float64 `json:"ops_per_sec"`
	// NeverBegun counts the operations of an open loop that were due while no client was free. They
	// have no latency: if there are many, the percentiles look better than they are.
	NeverBegun uint64  `json:"never_begun"`
	Latency    Latency `json:"latency_ms"`

	Puts        uint64   `json:"puts"`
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
	Environment Environment `json:"environment"`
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
	Phase   string // "load", "warmup" or "run"
	Elapsed time.Duration
	Of      time.Duration // length of the phase; 0 for "load"
	Done    uint64        // keys written, of Keys; for "load" only
	Keys    uint64
	// Since the last report of the phase. Latencies are for "run" only.
	OpsPerSec     float64
	P50, P99, Max time.Duration
	Errors        uint64 // since the start of the phase
}

func newProgress(elapsed, of, since time.Duration, recent *tally, errors uint64) Progress {
	at := func(percentile float64) time.Duration {
		return time.Duration(recent.latency.ValueAtPercentile(percentile)) * time.Microsecond
	}
	p := Progress{Phase: "run", Elapsed: elapsed, Of: of, P50: at(50), P99: at(99),
		Max: time.Duration(recent.latency.Max()) * time.Microsecond, Errors: errors}
	if since > 0 {
		p.OpsPerSec = float64(recent.ops()) / since.Seconds()
	}
	return p
}

func newLatency(h *hdrhistogram.Histogram) Latency {
	at := func(percentile float64) float64 { return float64(h.ValueAtPercentile(percentile)) / 1e3 }
	return Latency{P50: at(50), P95: at(95), P99: at(99), P999: at(99.9), Max: float64(h.Max()) / 1e3}
}

func (r *run) newReport(ctx context.Context, before *clusterCounters, finished time.Time) *Report {
	watch := r.finishWatchers(ctx, finished)
	expiry := r.finishExpiry()
	t := r.records.total
	rep := &Report{
		Workload: r.config.Workload, Clients: r.config.Clients, Keys: r.config.Keys, ValueBytes: r.config.ValueBytes,
		Distribution: r.config.Distribution, Loaded: r.config.Load, Rate: r.config.Rate,
		Seconds: finished.Sub(r.schedule.measureStart).Seconds(), Interrupted: ctx.Err() != nil,
		Ops: t.ops(), Errors: t.errors, NeverBegun: r.schedule.neverBegun(finished), Latency: newLatency(t.latency),
		Puts: t.puts, Gets: t.gets, Scans: t.scans, Transfers: t.transfers, Txns: t.txns, Rows: t.rows, NotFound: t.missing,
		FirstErrors: r.records.errors.list(), Watch: watch, Expiry: expiry, Environment: CurrentEnvironment(""),
	}
	if t.txns > 0 {
		perTxn := float64(t.attempts) / float64(t.txns)
		rep.AttemptsPerTxn = &perTxn
	}
	rep.OpsPerSec = float64(rep.Ops) / rep.Seconds
	// The report of an interrupted run also has the servers' figures.
	rep.Cluster = clusterFigures(before, readCounters(context.WithoutCancel(ctx), r.config), rep.Ops, t.keysPut())
	return rep
}
