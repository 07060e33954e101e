// Package benchmark has the command bench. The workloads are in internal/bench.
package benchmark
