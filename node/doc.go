// Package node wires the parts of one node together: the engine, the replicas, the
// host that drives their raft groups, the transport, a router to the rest of the
// cluster, and placement.
//
// # Use
//
// A store needs an identity before New can start a node on it. Package join gives it one.
//
// The caller passes New everything that differs between production and simulation:
// the environment, the engine, the transport, the dialer and the calls between nodes.
// Package server passes real ones. Package test/sim passes simulated ones. No method
// of a Node blocks.
//
// # What a node does by itself
//
// A cluster that a list of addresses has founded serves only once it is replicated (founding.go).
//
// With etcd's flags it keeps its entry in the list of members, and records the changes that etcd's calls ask for
// (members*.go), and its steps in a takeover of etcd's data.
//
// It registers with the cluster and keeps its address book up to date (maintenance.go).
// It follows the cluster's settings (settings.go) and the cluster version (cluster_version.go). While
// it leads the meta shard it runs the placement driver (placement.go), and completes the finalization
// of an upgrade (finalize.go).
//
// It finds out whether it can serve (standing.go, partition.go), and whether its replicas have caught up (catch_up.go).
// It probes the other nodes (package peers), and logs when an outage begins and ends (incidents.go).
//
// It keeps a copy of the cluster's users and roles, against which callers are checked (policy_copy.go). Any node
// changes them, and makes the others follow (policy_change.go). It keeps a copy of the limits, too (limits_copy.go).
//
// It refuses new keys in the prefixes that have reached a quota (quotas.go). The leader of the meta shard finds them (quota_keeper.go).
//
// Callers that wait for a read of the meta shard share it through a follower (follower.go). Questions to all nodes go
// through package ask (ask.go).
//
// A start is refused, and the process ends, if the node was decommissioned, or if its binary or its store is from
// before a finalization. A store that is a copy, or that went back in time, stays refused (condemn.go).
//
// # Recovery
//
// A shard whose majority is lost for good is recovered by package offline, from the store of one replica that remains.
//
// # Packages
//
//	join                 gives a store its identity, by founding or joining a cluster
//	offline              changes a store on which no node runs, as in a recovery
//	peers                measures how the other nodes answer, and chooses the paths to them
//	ask                  puts one question to many nodes at the same time
//	incarnation          counts a store's starts and recoveries
//	incident             logs the start and the end of each outage
//	standbykeeper        the nodes' part of a standby
//	internal/storetest   opens stores for tests
package node
