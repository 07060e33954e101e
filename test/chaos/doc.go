// Command chaos runs a cluster of real processes, injects faults, and checks what its clients saw.
//
//	make chaos DURATION=60s SEED=7 NODES=5
//
// Nodes are processes with mutual TLS. Clients work all the time, with Kiloraft's library and with
// etcd's on the same keys. Meanwhile the nemesis injects faults that follow from the seed:
//
//   - processes: SIGKILL of one node or all, pauses longer than every timeout, rolling restarts;
//   - disks: one or all are full and have space again, a lost disk whose node joins again, a WAL or a
//     manifest that is damaged after SIGKILL, whose node has all that it had synced or refuses to start;
//   - network: partitions, links blocked in one direction, bridges, delay, loss, unplugged nodes;
//   - operators: splits, moves, leadership transfers, drains; merges, and borders that placement may merge (merges.go);
//   - the continuous backup: its owner and its standby are killed, stopped and paused (backup.go).
//
// Then everything is healed, and lasting faults follow one at a time (faults_lasting.go): a link of the meta shard's leader is
// cut in one direction or both, or a node is cut off, hung or dead. The run passes if all of this holds:
//
//   - while such a fault lasts, every other node serves puts and watch events of all key ranges, lists, revokes and expiries
//     of leases; so do both ends of a cut link. A node that is cut off is not ready, and ends its watches;
//   - every key's history is linearizable, revisions are unique and follow real time, and reads at
//     a revision are repeatable (package sim contains the checks);
//   - the sum of 200 accounts in many shards, between which clients transfer money, is the same in
//     every snapshot, on every replica;
//   - every acknowledged write to a key that is written only once is there;
//   - a delete of 1,200 keys in several shards, or the end of their lease, has one revision and the right count, and no scan
//     and no pair of gets sees half of it, also if its caller gives up (large_deletes.go);
//   - a prompt, a slow, a reopening and etcd's watcher of all keys miss no event, and see none twice or out of order;
//   - the cluster becomes healthy within a bound, with exactly its nodes as members;
//   - every key has one shard;
//   - the replicas of every shard have equal content (kiloraft debug check);
//   - the backup catches up and passes `verify --deep`; ten revisions at which a client has read all keys are
//     restored into new clusters, which then have the same keys, revisions and versions;
//   - no process ended by itself.
//
// With --shards further shards are kept busy, and the nodes must have been crowded (busy_shards.go).
//
// # Upgrades
//
//	make chaos-upgrade DURATION=120s SEED=7
//
// With --upgrade the cluster is founded by the last release.
// The duration is divided among the stages of upgrade.go. Under faults, the nodes get today's binary one
// by one, go back after SIGKILL, and get it again; then the upgrade is finalized, and large deletes and merges begin.
// Each stage ends with healing, and with a check
// of the nodes' versions and of all replicas. The old commit's client works throughout (old_client.go): on the same
// keys and accounts as the others, and as one more watcher. Such a run has no backup.
//
// # Where faults are injected
//
// Each node is reached through a TCP proxy (package proxy), which blocks, delays and loses data. On
// Linux, if the machine allows it, the run also has namespaces of its own (namespaces_linux.go),
// with a network namespace for each node (netns.go). Then packets are really dropped, and each
// store is on a small file system that can be filled. All of that vanishes with the command,
// however it ends. Otherwise the run uses only the proxies, and says so.
//
// A new fault is a value in one of the tables of faults_*.go, operator_actions.go and merges.go.
//
// The seed determines the order of the faults, how long they last, and which nodes they prefer.
// Their effect depends on timing, so a failure may need several runs to come back.
package main
