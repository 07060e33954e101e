// Package kubernetes loads a store as kube-apiserver does, and checks its watches. It is the generator of
// `kiloraft bench kubernetes`. It speaks only etcd's API, so it also measures etcd.
//
//	config := kubernetes.DefaultConfig()
//	config.Endpoints = []string{"127.0.0.1:7400"}
//	report, err := kubernetes.Run(ctx, config)
//	if err == nil {
//		err = report.Err()
//	}
//
// A run claims its prefix (prefix.go), makes one step or searches for the limit with several (limit.go), and removes its keys.
// A step has four phases (step.go):
//
//  1. The preload writes the objects that the step's nodes need and the store lacks (preload.go).
//  2. Each apiserver opens a watch for each resource (watch.go).
//  3. The load writes by a schedule (schedule.go, write.go), reads (read.go, bulk.go) and compacts (compact.go).
//  4. The check waits until each watch has passed the last write, and compares it with the writers (check.go).
//
// # Open loop
//
// Writes are due at fixed times, and their latency counts from then. A fixed number of goroutines makes them. While all are
// busy the schedule is merely behind, so a store that does not keep up costs the generator no memory.
//
// # The check
//
// Each object has one writer at a time, and its writes are numbered (objects.go). A value names its write. So a watch compares
// each event with the last one of its object: a gap is a lost event, and the last one must be the prev_kv. Events that are
// missing in the end count as lost only once the watch has passed their revisions. A watch that is silent is an error instead.
//
// Memory is 40 bytes for each object that is written, and 16 more for each apiserver. Standing pods take none.
//
// # Faults
//
// A request that fails is repeated at another endpoint (apiserver.go), and a watch resumes after its last event. A write whose
// answer was lost is repeated, too: its compare lets it take effect once, and its get shows whether it has.
//
// The package prints nothing.
package kubernetes
