package load

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/bench"
)

const (
	openTimeout      = 30 * time.Second
	operationTimeout = 10 * time.Second
)

// Client is a client of a store.
type Client interface {
	bench.Client
	Close() error
}

// Open opens a client for a task.
type Open func(ctx context.Context, t *Task) (Client, error)

// Task is a measurement.
type Task struct {
	Endpoints  []string       `json:"endpoints"`
	Servers    []int          `json:"servers"` // process IDs
	Folder     string         `json:"folder"`  // has the data of all servers
	Workload   bench.Workload `json:"workload"`
	Clients    int            `json:"clients"`
	Keys       uint64         `json:"keys"`
	ValueBytes int            `json:"value_bytes"`
	Fill       bool           `json:"fill"`         // write all keys first
	FillByPuts bool           `json:"fill_by_puts"` // with a call for each key, as Kubernetes does
	Settle     time.Duration  `json:"settle"`       // pause after that, in which stores flush and compact
	Warmup     time.Duration  `json:"warmup"`       // 0: none
	Duration   time.Duration  `json:"duration"`
	Seed       uint64         `json:"seed"`
	// Rate is the number of operations per second that are due. Those for which no client is free in time
	// never begin. 0: each client begins one when its last one is answered.
	Rate float64 `json:"rate"`
	// PacedWarmup gives the warmup that rate, too.
	PacedWarmup bool `json:"paced_warmup"`
	// Puts ends the workload put before Duration, when so many were answered. 0: no such end.
	Puts int64 `json:"puts"`
	// Metrics are the URLs of the servers' metrics, for Result.Counters.
	Metrics []string `json:"metrics"`
	// CountSyscalls runs the workload Guarded for a second Duration, for Result.Syscalls alone.
	CountSyscalls bool `json:"count_syscalls"`
	// JSON sends the load to etcd's JSON gateway, whatever the store is.
	JSON bool `json:"json"`
	// TTL is bench.Config.TTL.
	TTL time.Duration `json:"ttl"`
	// Shape is the operation of the workload Transactions, one of ShapeNames.
	Shape string `json:"shape"`
	// NativeEndpoint is a node of Kiloraft. A shape that compares the Go clients then uses Kiloraft's instead of etcd's.
	NativeEndpoint string `json:"native_endpoint"`
	NativeCertsDir string `json:"native_certs_dir"`
	// For the workload watch; see bench.Config.
	Watchers  int  `json:"watchers"`
	WatchKeys bool `json:"watch_keys"`
}

// Result is what was measured.
type Result struct {
	Ops         uint64   `json:"ops"`    // without an error
	Errors      uint64   `json:"errors"` // and keys that were not found
	FirstErrors []string `json:"first_errors"`
	OpsPerSec   float64  `json:"ops_per_sec"`
	P50Millis   float64  `json:"p50_ms"`
	P99Millis   float64  `json:"p99_ms"`
	// Costs of an operation: processor time of all servers and of this process, and bytes that were
	// written to the servers' disk by everybody.
	ServerMicros float64 `json:"server_cpu_us_per_op"`
	ClientMicros float64 `json:"client_cpu_us_per_op"`
	BytesWritten float64 `json:"bytes_written_per_op"`

	// Thread switches and system calls of all servers, per update of the workload Guarded.
	Switches      float64 `json:"switches_per_op,omitempty"`
	Syscalls      float64 `json:"syscalls_per_op,omitempty"`
	SyscallsError string  `json:"syscalls_error,omitempty"` // why they could not be counted

	// Of the workload Transactions: results that no correct store returns, and commits that were repeated after a
	// conflict. Neither counts in Errors.
	WrongResults uint64 `json:"wrong_results,omitempty"`
	Retries      uint64 `json:"retries,omitempty"`

	// Counters has how much each counter without labels has grown, on all servers together.
	Counters map[string]float64 `json:"counters,omitempty"`

	Watch     *bench.WatchFigures  `json:"watch,omitempty"`
	Expiry    *bench.ExpiryFigures `json:"expiry,omitempty"`
	FillRates []float64            `json:"fill_rates,omitempty"` // keys per second, of each tenth of Task.Fill
}

// Main carries out the task of this process. It returns the exit code.
func Main(open Open) int {
	debug.SetGCPercent(400) // as `kiloraft bench` does: the servers share the machine
	if err := runTask(context.Background(), open, os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		return 1
	}
	return 0
}

func runTask(ctx context.Context, open Open, in io.Reader, out io.Writer) error {
	var t Task
	if err := json.NewDecoder(in).Decode(&t); err != nil {
		return fmt.Errorf("reading the task: %w", err)
	}
	result, err := t.run(ctx, open)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(result)
}

func (t *Task) run(ctx context.Context, open Open) (*Result, error) {
	if t.Workload == Guarded {
		return t.measureGuarded(ctx)
	}
	if t.Workload == Transactions {
		return t.measureTransactions(ctx)
	}
	if t.JSON {
		open = openJSON
	}
	openCtx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	store, err := open(openCtx, t)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	return t.measure(ctx, store)
}

// measure runs the load to fill the store, to warm up, and to measure. The processes' costs are read
// before and after the last run.
func (t *Task) measure(ctx context.Context, store Client) (*Result, error) {
	c := bench.Config{Workload: t.Workload, Clients: t.Clients, Keys: t.Keys, ValueBytes: t.ValueBytes,
		Distribution: bench.Uniform, Timeout: operationTimeout, Seed: t.Seed, Duration: t.Warmup, Watchers: t.Watchers, WatchKeys: t.WatchKeys}
	c.TTL = t.TTL
	var fillRates []float64
	if t.Fill {
		var err error
		filled := store
		if t.FillByPuts {
			filled = singlePuts{store}
		}
		if fillRates, err = fill(ctx, filled, c); err != nil {
			return nil, err
		}
		time.Sleep(t.Settle)
	}
	if t.PacedWarmup {
		c.Rate = t.Rate
	}
	if t.Warmup > 0 {
		if _, err := bench.Run(ctx, store, c); err != nil {
			return nil, err
		}
	}
	c.Duration, c.Rate = t.Duration, t.Rate
	c.Seed++ // other keys than those of the warmup
	counters, err := readCounters(t.Metrics)
	if err != nil {
		return nil, err
	}
	before, err := t.readCosts()
	if err != nil {
		return nil, err
	}
	report, err := t.runMeasured(ctx, store, c)
	if err != nil {
		return nil, err
	}
	after, err := t.readCosts()
	if err != nil {
		return nil, err
	}
	result := newResult(report, before, after)
	result.FillRates = fillRates
	result.Counters, err = readCountersSince(t.Metrics, counters)
	return result, err
}

// Costs are what was used until some moment.
type Costs struct {
	servers, client Usage
	diskBytes       uint64
}

// ReadCosts returns what some servers and this process have used, and what was written to the disk of a folder.
func ReadCosts(servers []int, folder string) (c Costs, err error) {
	if c.servers, err = ReadUsage(servers); err != nil {
		return c, err
	}
	if c.client, err = ReadUsage([]int{os.Getpid()}); err != nil {
		return c, err
	}
	c.diskBytes, err = diskBytes(folder)
	return c, err
}

// PerOperation returns what each of some operations has cost since before.
func (c Costs) PerOperation(before Costs, operations uint64) (serverMicros, clientMicros, bytesWritten float64) {
	n := float64(operations)
	return float64(c.servers.Since(before.servers).CPU.Microseconds()) / n, float64(c.client.Since(before.client).CPU.Microseconds()) / n,
		float64(c.diskBytes-before.diskBytes) / n
}

func (t *Task) readCosts() (Costs, error) { return ReadCosts(t.Servers, t.Folder) }

// reportLatencies returns the report of successful operations. It sorts the latencies.
func reportLatencies(all []time.Duration, elapsed time.Duration) *bench.Report {
	report := &bench.Report{Ops: uint64(len(all)), Seconds: elapsed.Seconds()}
	slices.Sort(all)
	if len(all) > 0 {
		report.Latency.P50, report.Latency.P99 = all[len(all)/2].Seconds()*1e3, all[len(all)*99/100].Seconds()*1e3
	}
	return report
}

func newResult(r *bench.Report, before, after Costs) *Result {
	result := &Result{Ops: r.Ops - r.NotFound, Errors: r.Errors + r.NotFound, FirstErrors: r.FirstErrors,
		P50Millis: r.Latency.P50, P99Millis: r.Latency.P99, Watch: r.Watch, Expiry: r.Expiry}
	if r.NotFound > 0 {
		result.FirstErrors = append(result.FirstErrors, "a key was not found")
	}
	result.OpsPerSec = float64(result.Ops) / r.Seconds
	if result.Ops > 0 {
		result.ServerMicros, result.ClientMicros, result.BytesWritten = after.PerOperation(before, result.Ops)
	}
	return result
}
