// Package upgrade tests upgrades with real processes, and with the binaries of earlier commits. It contains
// only tests. They have the build tag "releases", and `make releases` runs them.
//
// Most tests run once for each of history.EarlierVersions at which today's nodes still run:
//
//   - rolling_test.go: upgrade, return, upgrade and finalization under the load of three clients (command load);
//   - founding_test.go, snapshots_test.go: clusters that have old and new nodes from their start;
//   - merge_test.go: the old client and its watch, while today's shards merge and a large delete happens;
//   - refusals_test.go, half_done_test.go: what is refused, and what the operator is told;
//   - features_test.go: today's client and command line at each stage of an upgrade;
//   - members_test.go, members_users_test.go: members of `kiloraft etcd`, the second with certificates and users.
//
// The others cover the older versions, too:
//
//   - migration_test.go, format1_test.go: the migration of stores at their start, beside older nodes and clients;
//   - replay_test.go: logs of the old binary, applied by its state machine and by today's (command replay).
//
// `make upgrade-load` runs the rolling upgrade at half of the rate that the cluster can serve.
// `make chaos-upgrade` runs it with faults.
package upgrade
