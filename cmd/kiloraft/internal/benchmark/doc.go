// Package benchmark has the command bench. The workloads are in bench.
package benchmark
