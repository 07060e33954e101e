// Package bench measures the throughput and latency of a cluster. It is the load generator of
// `kiloraft bench`.
//
// The caller opens a client, fills in a Config and calls Run, which returns a Report:
//
//	report, err := bench.Run(ctx, client, bench.Config{Workload: bench.Put, Clients: 256, ...})
//
// A run has up to three phases. The load, if Config.Load is set, writes every key. The warmup runs
// the workload and records nothing. The measured phase runs the workload and records it. With Config.GoalP99 the last
// two are repeated at different rates, as the steps of a search (find_rate.go).
//
// An operation counts if it ends in the measured phase, whenever it was due. Run waits for those that are under way at
// the end, and counts their latencies and errors, but not toward the throughput. So a hang shows wherever it falls.
//
// Every workload is a Mix of kinds of operations, with a Distribution of keys. Each client draws operations from them
// (execute.go) at the times of the schedule (schedule.go), and records the outcomes (record.go).
//
// The workload runs in one of two ways:
//
//   - Closed loop: each client starts its next operation when the last one is answered. While a
//     client waits for a slow answer it sends nothing, so a stall of the cluster shows in only one
//     operation per client. Use this to measure throughput.
//   - Open loop, if Config.Rate is set: operations are due at fixed times, and latency counts from
//     the time an operation was due. Use this to measure latency.
//
// The generator usually shares its machine with the servers that it measures. So it allocates
// nothing for keys and values, and has few timers and histograms.
//
// The package prints nothing, does not repeat measured operations, and counts every error. The
// exception is a transaction, which the client library repeats after a conflict: that is one operation, and
// the report says how many attempts it took on average. Report.Err says whether the run has failed.
//
// # Packages
//
//	kubernetes   loads a store as kube-apiserver does, and checks its watches
//	ycsb         reads the workloads of YCSB into a Config
package bench
