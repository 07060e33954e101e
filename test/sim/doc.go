// Package sim is a deterministic simulation: it runs a whole cluster on one goroutine from one
// seed, injects faults, and checks what the cluster promises.
//
// make sim runs many seeds. A test runs one:
//
//	report, err := sim.Run(sim.Config{Seed: 7, PinRandom: func(seed uint64) {
//		cryptotest.SetGlobalRandom(t, seed)
//	}})
//
// Everything that the Config leaves open follows from the seed. If an invariant is violated, err
// is a *Failure. It names the seed and has a timeline of what led to the violation.
//
// # How a run works
//
// Package node and the packages below it reach the outside through interfaces. The
// simulation implements those interfaces. Those packages, Pebble and the encodings are production code, except
// that a store commits, syncs, flushes and compacts by storage/simulated.go. Package server, etcd's API and the TCP
// transport do not run.
//
//	interface             simulated by
//	env.Env               Loop and Env: a seeded event loop with simulated time (loop.go), and
//	                      clocks that stop, leap and run at the wrong speed (clock.go)
//	vfs.FS                Disk: drops unsynced data in a crash, fails, flips bits (disk.go)
//	raftgroup.Transport   Network: drops, delays, duplicates and blocks frames (network.go, link_faults.go),
//	                      and has a round-trip time for each pair of nodes (distances.go)
//	links.Dialer          relays: paths through a third node (relays.go)
//	router.Dialer         Dialer: streams of clients that stall and break (dialer.go)
//
// A run has five phases. The nodes start; clients work while the Nemesis injects random faults,
// until there have been at least 20 splits and moves, ten merges and a large delete;
// everything is healed, except perhaps one node that stays down, and the cluster must converge;
// all keys are read once more; and the history is checked. faults.go lists the faults.
//
// A Scenario replaces the random faults where an interleaving is too rare (scenario_test.go). A Script
// is one that is written from top to bottom (upgrade_test.go, policy_test.go, restore_test.go).
// script_changes.go has its steps for splits, merges and large deletes.
//
// # What is checked
//
// The Checker watches every replica. It replays all logs on a model, the simplest possible
// implementation of the data.
//
//   - Replicas: one leader per term, equal logs and equal state (checker.go); votes and
//     acknowledgements survive crashes (check_promises.go); the content is what the model has
//     (check_content.go); every write takes effect once (write_log.go).
//   - Clients: they were told what the logs say (check_answers.go), and get no error that the
//     client library should hide (check_errors.go).
//   - History, whatever the logs say: it is linearizable for every key (linearizability.go);
//     revisions follow real time over all shards (check_revision_order.go); reads at a revision
//     are repeatable (check_revision_reads.go). Recorder offers these checks for real clusters.
//   - Watches: each delivers exactly the events that the logs of all shards have (check_watches.go),
//     and catches up once everything is healed.
//   - Leases on keys: none ends before its time, all end finally, and each takes exactly its own
//     keys with it (check_leases.go).
//   - Shards: every key has exactly one (check_coverage.go), also through splits (check_split.go)
//     and merges (check_merge.go), and the directory finally agrees (check_directory.go).
//   - Large deletes: the model deletes all keys at the decision, and the steps of the sweeps write
//     exactly those tombstones (check_sweep.go).
//   - Restores: no client gets an answer that lacks a row, and no row follows the end (check_restore.go).
//   - A standby and its source: their clients have one history, through all promotions (standby_test.go).
//   - Service: puts, lists, watch events and ends of leases go on while a fault lasts (availability_test.go,
//     service_probe_test.go).
//   - Distance: how many round trips an operation takes (round_trips_test.go).
//   - Stores: one that went back in time reaches no node, and stays refused (nemesis_roll_back.go).
//   - Users and roles: no node serves by a policy from before a change that has returned, and a deleted user neither
//     writes nor sees later writes, whatever the clocks do (check_policy.go).
//   - etcd's members: there is one cluster, and the list claims no more than the shards have (members_test.go).
//   - A forced cluster and the old majority keep their own data, at the same addresses (forced_test.go).
//   - Cluster versions: no node gets or stores what its binary does not support (binaries.go,
//     check_versions.go).
//
// A faulty clock (nemesis_clock.go) excuses only promises that are about time, and only by its error: the TTL of a
// lease on keys, the end of a leader's lease, and timeouts.
//
// The checks are tested twice: with histories that violate them, and with planted bugs (build tag
// planted, planted_test.go).
//
// # Invariants
//
// Equal configurations give equal runs, step by step. So nothing here reads a clock, starts a
// goroutine, touches a file, or depends on the order of a map. Pebble has goroutines of its own;
// the simulated mode of package storage keeps them from changing anything that a run can see.
//
// Only one run at a time is possible in a process, because raft takes its election jitter from
// the process's source of randomness, which Config.PinRandom seeds.
package sim
