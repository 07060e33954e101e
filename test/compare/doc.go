// Command compare measures Kiloraft and etcd on the same machine, and prints a table in Markdown.
//
//	make compare
//	make compare ARGS='-parts put,get -clients 64 -rounds 1 -seconds 2'     # a minute
//
// Each store is a cluster of three processes with a new folder. The stores take turns, and only one of
// them runs at a time. Every other round has the opposite order, so that a machine that becomes slower
// does not favour one of them:
//
//	round 1:  etcd  one shard  48 shards
//	round 2:  48 shards  one shard  etcd
//	…
//
// In its turn a store is filled, then measured with every operation and every number of clients. The
// load comes from another process: this program again for Kiloraft, and the one of the nested module
// etcd for etcd, with the same generator in package load. Only that module needs etcd's server. The last
// Kiloraft also gets puts, gets and scans from the program for etcd: that is the column "etcd API".
//
// A part is a row of the table in parts.go.
//
// The part `guarded` makes Kubernetes' update, a transaction on mod_revision, with a watch of all keys on each node. All stores get
// it through etcd's API.
//
// The part `calls` times each kind of call of etcd's API with package calls. All stores run at once, and are quiet.
//
// The part `json` sends gets and puts to the JSON gateways of etcd and of the last Kiloraft, with one connection for each client.
//
// The part `backup` gives each Kiloraft half the puts that it can serve, without and with a continuous backup. It notes the CPU per
// put, and how far the backup is behind.
//
// The part `restore` is not among the default ones. It fills 10 GiB through etcd's API, backs them up, and restores them into
// new nodes. It also notes the p99 of puts during a full copy, and the memory of each command.
//
// The parts `delete` and `merge` are not among the default ones either. The first deletes a million keys with one call while other keys are
// written, and revokes a lease with 100,000 keys, in etcd and in Kiloraft. The second shows how 1,000 shards merge after a delete of all keys.
//
// The part `long-txn`, not a default one, times transactions that compare and put 1,000 and 10,000 keys, in one shard
// and in 100. It notes how long another client's put waits meanwhile.
//
// The part `expiry`, not a default one, writes keys with a TTL at half of each system's peak rate. It reports how late
// they expire, and how late a lock expires beside them.
//
// The part `groups`, not a default one, counts what a put costs with 1 to 10,000 busy shards, beside the last release, etcd and
// any -binary. It also measures the lag of a watch, the pause after a node's death and the time to restart.
//
// The part `everyday`, not a default one, measures the memory, disk and CPU of a small cluster at fixed rates, and a burst.
//
// -last-release and -binary add stores to it, to the workloads, and to the parts guarded and large (binaries.go).
//
// The part `standby`, not a default one, measures the lag of a distant standby, and the pause of a planned promotion.
//
// The part `growth`, not a default one, measures how the costs of one node grow from 3 to 300 million keys. It keeps
// its stores and their results.
//
// The part `overload` offers each store up to ten times its peak, with and without CPU quotas (overload_flood.go). It
// counts the sessions, elections and watches that other clients lose (overload_bystanders.go). It has one round.
//
// The part `idle` measures clusters without any load, once each.
//
// The part `watch` takes about twelve minutes, with one turn for each store. -watch selects its steps:
//
//	idle      processor time and memory of 10,000 watches without events (only Kiloraft)
//	latency   from a put to its event in a watch over everything, with one client and at half load
//	cost      puts with and without 1,000 watches of one key each, -rounds times
//	rate      a watch over everything while 20,000 puts/s are due
//	catch-up  speed and memory of a watch that begins a million events ago, at once and at rest (only Kiloraft)
//
// The part `faults`, not a default one, measures the seconds without service while a fault lasts. Each fault of faults.go gets a
// new cluster of each store, whose nodes reach one another through package proxy. Package probe calls every node.
//
// The part `conditions`, not a default one, looks for regressions. It runs one load of Kubernetes against etcd, the
// last release and the current build, under each condition of condition.go, such as slow syncs or capped links. It
// marks each figure that is clearly worse than another store's (condition_figures.go). It has one round.
//
// The part `transactions`, not a default one, runs the same three stores side by side, with 0 and 2 ms between their
// members. They take turns at each load of load/shapes.go, in a closed loop. The loads of load/go_shapes.go compare
// Kiloraft's Go client with etcd's. The part marks each figure that is clearly worse than another store's
// (transactions_table.go).
//
// These parts measure etcd beside a Kiloraft as `kiloraft init` creates it. The last four are not among the default
// ones, and the last three have one round:
//
//	kubernetes  the limit that `kiloraft bench kubernetes --find-limit` finds, and the costs at one common size
//	list        a range of 50,000 small keys without pages
//	distance    round trips of each call with a delay between 3, 5 or 7 nodes, from a client next to each (site.go)
//	slow-disk   updates with slow syncs, and Kiloraft's gets and puts with slow reads; strace delays the system calls
//	sustained   the latency of Kubernetes' writes at rising rates, until each store falls behind
//	large       filling 10 GiB, then counts and first pages, also right after restarts; etcd gets small values
//	operations  the load of Kubernetes on 10 million objects, through restarts, a death, replacements and a backup
//	survive     the load of Kubernetes on 10 million objects, while a node is killed, returns and catches up
//
// -charts draws the results of the workloads, of distance, of sustained and of overload with package chart.
//
// `make compare` measures the build that `make release` ships. For another one: bin/compare -kiloraft BINARY.
package main
