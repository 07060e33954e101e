// Package etcdapi serves etcd's v3 API on all keys of the store: KV, Watch, Lease, Lock, Election, Cluster, Maintenance and Auth.
// docs/etcd/differences.md lists the differences to etcd.
//
//	s := etcdapi.New(config)
//	s.Register(rpc)
//	go s.Monitor()
//	...
//	close(stopping) // Config.Stopping
//	rpc.GracefulStop()
//	s.Wait()
//
// The package is a layer on the node's own client, and stores nothing. Only the choice of a read's revision, counts and
// the start of a watch also use the node's replicas (kv_revision.go, kv_count.go, watch_start.go).
// So any node serves any key. etcd's clients never repeat a
// write. The node's client does so for them, and the write takes effect once.
//
// # A call
//
//	call.go         has what these services bring to the path of all calls (package rpc)
//	walk.go         yields the keys that the request names
//	authorize.go    checks the caller's rights to them
//	rates.go        charges the request to the rates of its user and its keys, and later the response
//	kv.go, txn.go, watch.go, lease.go, lock.go, election.go, cluster.go, maintenance.go, auth*.go
//	                handle it; watch_resume.go lets quiet watches start below the compacted revision, and
//	                watch_share.go lets watches of the same keys share their work; watch_refused.go answers
//	                those of a caller who is no user; watch_postpone.go leaves events without room on the disks;
//	                watch_start.go holds a watch from now back until reads see the writes before it;
//	                watch_create.go admits or refuses a watch; watch_source.go reads for all watches of the same keys,
//	                and watch_catch_up.go for those that are behind
//	errors.go       gives an error etcd's code and text
//	refusals.go     notes the calls that a limit has refused, for `kiloraft doctor`
//	metrics.go      reports the calls by method and code
//
// # Duties of a handler
//
//  1. Reserve memory for what grows with the data (rpc.Reserve), within rpc.CollectAnswer if it is the answer.
//     Watches have a budget of their own (budgets.go).
//  2. Return the errors of package client as they are, or those of package rpctypes.
//  3. Once something is written, return no code but Unavailable. Clients take any other to mean that nothing was.
//  4. Return when the context ends.
//  5. Be listed in rpc.Table, and in walk.
//
// # Large reads
//
// kv_revision.go chooses the revision of a range, and lets the node's own replicas serve it.
// A range is read in pages (kv_view.go), and the shards count what its limit cuts off (kv_count.go). The scans of a connection wait
// for slots (package admission). Large pages and large counts also wait for a pacer of the whole node, and yield to other calls.
// Most transactions are sent before anything is read (txn_assumed.go).
// A transaction reads its keys, first pages and counts side by side (txn_prefetch.go).
// A plain range holds its rows in memory once (kv_encode.go), and RangeStream one page at a time (kv_stream.go).
// An answer for which the budget has no room waits for the node's one slot (rpc.CollectAnswer).
//
// # Time
//
// A call has only the deadline that its caller gives it. Each of its requests to the cluster ends after 5 s plus two
// election timeouts, and no sooner than after 7 s. So a long range goes on while it makes progress, and ends with
// Unavailable when a majority is lost. Snapshot and a few others then answer from the node's own replicas
// (survivor.go). Other streams and waits for locks end when the meta shard is silent, other leaders are out of reach,
// or the node stops (monitor.go).
package etcdapi
