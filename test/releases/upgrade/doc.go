// Package upgrade tests upgrades with real processes, and with the binaries of earlier commits. It contains
// only tests. They have the build tag "releases", and `make releases` runs them.
//
// Most tests run once for each of history.EarlierVersions:
//
//   - rolling_test.go: upgrade, return, upgrade and finalization under the load of three clients (command load);
//   - founding_test.go, snapshots_test.go: clusters that have old and new nodes from their start;
//   - replay_test.go: logs of the old binary, applied by its state machine and by today's (command replay);
//   - merge_test.go: the old client and its watch, while today's shards merge and a large delete happens;
//   - limits_test.go: limits and usage during an upgrade, and old clients at a limit;
//   - refusals_test.go, half_done_test.go: what is refused, and what the operator is told.
//
// members_test.go and members_users_test.go upgrade members of `kiloraft etcd`, the second with certificates and users.
//
// Commit f564b88 is older than cluster version 1, and cannot run beside today's nodes. format1_test.go checks that
// its nodes and clients are told so.
//
// `make upgrade-load` runs the rolling upgrade at half of the rate that the cluster can serve.
// `make chaos-upgrade` runs it with faults.
package upgrade
