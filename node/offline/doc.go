// Package offline changes a store on which no node runs.
//
//	PlanRecovery, Recover  a replica becomes the only voter of a shard whose majority is lost for good (recover.go)
//	AcceptLoss             the other nodes accept a store that has gone back in time
//	CommitLogs             the logs take effect before a recovery of all shards
//	ApplyLogs              the logs take effect in a copy of a store that was set aside, so that its keys can be read
//
// A recovery of the meta shard keeps the newest users, roles and limits that the store has (recover_policy.go).
//
// The store may be of any cluster version, because it is migrated only when a node starts on it. Packages
// admin/recovery and server/force decide whether a recovery is safe.
package offline
