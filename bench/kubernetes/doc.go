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
//  3. The load writes by a schedule (schedule.go, write.go), reads (read.go, pass.go, bulk.go) and compacts
//     (compact.go).
//  4. The check waits until each watch has passed the last write, and compares it with the writers (check.go).
//
// # The load
//
//   - A node updates its lease of 570 B every 10 s. Every 200 s it starts a pod of 10 KB, which is created, updated
//     twice and deleted, with four events of 700 B. Up to 1,000 events share a lease.
//     Every five minutes the node updates its status, which is as large as a pod.
//   - Each write is a transaction on one key's mod_revision, and a get precedes each delete. An apiserver has up to 200
//     writes under way. The preload puts one object at a time, in random order.
//   - An apiserver watches these four resources and 100 quiet ones, with prev_kv and progress notifications. Each
//     resource has a client of its own, which connects to all endpoints.
//   - Every second, an apiserver makes a consistent list of each busy resource and of one quiet one: a get, then a
//     progress request every 100 ms; after 3 s it falls back to pages.
//   - Every 10 s, an apiserver counts the events, and reads two pages of 500 of them.
//   - One apiserver compacts every 20 s, up to the revision of the last time. Events expire after that time, too.
//   - Values are text with random identifiers. Snappy compresses a pod 3.2 times and gzip 5.4 times; for the JSON of
//     Kubernetes' own exemplar_pod.yaml it is 3.2 and 4.9. Gzip compresses a lease 1.7 times, and a block of seven 4.2.
//
// Unlike kube-apiserver, it does not list all objects before its first watches, reads no lists with keys_only, and has
// no conflicting writers. It counts six times and compacts fifteen times as often, so that a short run has both.
//
// # Passes
//
// A pass reads every object of every resource but events, in pages of 10,000 and without a deadline (pass.go, list.go).
// It checks the order and the number of the objects, and keeps none. There are two kinds:
//
//   - A consistency check lists one resource after the other, at a past revision. Each apiserver makes one every five
//     minutes, and the first one begins with the measured time. A check whose revision is compacted has failed.
//   - A restart closes the last apiserver's watches after 15 s, lists all resources at once, and watches each from its
//     list's revision. A list that is compacted starts over. The apiserver keeps its connections, and goes on writing.
//
// Compaction spares the revision of a pass for five minutes, as that of Kubernetes does. The end of the load cancels
// the passes that are under way.
//
// # Versions
//
// The above is Version134. Version137 makes its passes with RangeStream, if the store has it. Version133 has no passes,
// quiet resources, node status or gets before deletes. Its apiservers have one client each, and count and page every
// resource. Its events live for an hour, and it preloads in the order of the keys, by transactions of many puts.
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
// After a restart, a watch believes the first event of each object.
//
// Memory is 40 bytes for each object that is written, and 16 more for each apiserver. Standing pods take none.
// A pass needs the memory of one page.
//
// # Faults
//
// A request that fails is repeated at another endpoint (apiserver.go), and a watch resumes after its last event. A write whose
// answer was lost is repeated, too: its compare lets it take effect once, and its get shows whether it has.
//
// The package prints nothing.
package kubernetes
