// Command elastic measures what clients notice while shards split and move, and while nodes join.
//
//	make bench-elastic PART=churn DURATION=60s
//
// These are the parts:
//
//   - churn: a steady load at half the peak, first alone, then while shards are split and replicas
//     are moved at even intervals. No operation may fail, and p99 may at most double. Placement is
//     paused, so that nothing else moves.
//   - spread: a uniform load on one shard, until every node serves its part of it. Shards split and
//     leaders move by themselves.
//   - join: a node joins three others that have data, until it has its share of bytes and leaders.
//   - death: the CPU and memory of nodes with 10,000 idle shards, or -shards. Then a node is killed that leads a third of
//     them, until all answer again.
//   - leases: one client keeps 100,000 leases alive, each every 5 s, with at most 10 % of a core.
//   - quota: 64 clients put new keys to a prefix until it is full, for three sizes of its quota. Then a delete frees it.
//   - scale: the most writes that 3, 6 and 9 nodes take, each limited to the same CPU by a control group.
//     Nine must take 2.2 times the writes of three. docs/operating/scaling.md explains the figures.
//   - wide: 24 nodes in three zones grow, fail, are upgraded, backed up and shrunk (wide_steps.go), under the load of
//     package kubernetes, which checks every write and event. This part starts its nodes itself (zoned_cluster.go).
//   - large: three nodes with one shard that transactions keep whole go through restarts, a replacement, a check, a backup
//     and the split (large_steps.go). It also starts its nodes itself, and runs only on request: make large-shard.
//
// Each other part has clusters of its own, which `kiloraft demo --exec` runs. The command that the demo
// executes is this program again: it finds its task in the environment, measures, and prints a
// report, which the first process reads.
//
// Except for scale, wide and large, package bench generates the load, as an open loop: latency counts from the time an
// operation was due. gapClient measures the longest time without an answer, for all keys and for those of the
// shard that is split or moved.
//
// The generator shares its machine with the servers, so figures are comparable only on the same
// machine, and only if nothing else runs there.
package main
