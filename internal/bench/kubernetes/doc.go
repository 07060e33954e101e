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
// # The load
//
//   - A node updates its lease of 570 B every 10 s. Every 200 s it starts a pod of 10 KB, which is created, updated
//     twice and deleted, with four events of 700 B. Up to 1,000 events share a lease.
//   - Each write is a transaction on one key's mod_revision. An apiserver has up to 200 writes under way.
//   - For each type, an apiserver has a watch with prev_kv. Every second it makes a consistent list: a get, then a
//     progress request every 100 ms; after 3 s it falls back to pages. Every 10 s it counts, and reads two pages of 500.
//   - One apiserver compacts every 20 s, up to the revision of the last time.
//   - Values are text with random identifiers. Snappy compresses a pod 3.2 times and gzip 5.4 times; for the JSON of
//     Kubernetes' own exemplar_pod.yaml it is 3.2 and 4.9. Gzip compresses a lease 1.7 times, and a block of seven 4.2.
//
// Unlike kube-apiserver, it does not list all objects before it watches, reads no lists by RangeStream or with
// keys_only, and has no conflicting writers. It counts six times and compacts fifteen times as often, so that a short
// run has both.
//
// # The limit
//
// The search doubles the nodes and then bisects, to 6 %, in steps of 12 s. A step passes if every write has begun and
// succeeded, and the p99 of writes and of watch lag stay below 250 ms. Watch lag counts from when a write was sent.
// One stall of the machine can fail a step, so the failure that ends the search gets a second try, at most twice.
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
