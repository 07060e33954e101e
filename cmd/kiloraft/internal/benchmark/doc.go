// Package benchmark has the command bench. It makes the shards of a run, and removes them with the keys. The workloads
// are in bench.
package benchmark
