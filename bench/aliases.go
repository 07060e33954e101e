package bench

import (
	"context"

	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/internal/words"
)

// The types of a run.
type (
	Cluster      = bench.Cluster
	Config       = bench.Config
	Distribution = bench.Distribution
	Environment  = bench.Environment
	Latency      = bench.Latency
	Progress     = bench.Progress
	Report       = bench.Report
	StatusFunc   = bench.StatusFunc
	Store        = bench.Client
	Workload     = bench.Workload
)

// The workloads, the distributions of keys, and the rows of one scan.
const (
	Put, Get, Mixed, Scan        = bench.Put, bench.Get, bench.Mixed, bench.Scan
	Uniform, Zipfian, Sequential = bench.Uniform, bench.Zipfian, bench.Sequential
	ScanRows                     = bench.ScanRows
)

// Workloads lists those that every Store can run, and Distributions lists all.
var (
	Workloads     = []Workload{Put, Get, Mixed, Scan}
	Distributions = []Distribution{Uniform, Zipfian, Sequential}
)

// Run runs a benchmark.
func Run(ctx context.Context, store Store, c Config) (*Report, error) {
	return bench.Run(ctx, store, c)
}

// Count returns a number with commas.
func Count(n uint64) string { return words.Count(n) }

// CurrentEnvironment describes this machine. kiloraft is the version to report.
func CurrentEnvironment(kiloraft string) Environment { return bench.CurrentEnvironment(kiloraft) }
