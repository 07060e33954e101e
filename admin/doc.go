// Package admin answers operators: the service Cluster reads the cluster's state, and the service Admin changes it. Any node
// answers for the whole cluster.
//
// A call asks all nodes for their reports at the same time (gather.go), and merges these with the meta shard's records into a view
// (cluster_view.go). What follows is a function of the view, and is tested without a node:
//
//	status.go, explain.go  summarize it, and give placement's reasons
//	preconditions.go       checks a request that changes the cluster
//	forecast.go            says what placement would do after the request, for a dry run
//
// The checks tell an operator at once what the shard's leader or placement would find out later. Safety does not depend on them.
// The exception is a drain, whose check tells the operator that the node can be stopped.
// A request that passes is recorded for placement to execute (operations.go, drain.go, scatter.go, merge.go, pins.go),
// or is sent to the shard's leader (split.go, borders.go, transfer_leader.go).
//
// The calls for a prefix wait for a view in which its shards are seamless (span_view.go). plan_split.go only reads: it
// finds the keys for a split with the requests of Usage. merge_prefix.go and scatter_prefix.go record many operations.
//
// The calls for backups and restores need no view. They keep the meta shard's records (backup.go, restore.go), export and import what
// has no revisions (leases.go, policy.go), and take all shards through the phases of a restore (restore_phases.go).
//
// # Errors
//
// Methods return the errors of package shard, and whoever registers the service makes statuses of them (api.Status). An error names
// what is wrong in the request, and no flag. Where the command line has a flag for that, the error has a shard.Input.
//
// # Packages
//
//	doctor     finds the problems of a cluster
//	history    the last hour of a node's traffic
//	console    the web console
//	profiles   serves Go's profiles
//	recovery   repairs the store of a stopped node, after the loss of a quorum or of writes
package admin
