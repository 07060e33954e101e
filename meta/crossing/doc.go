// Package crossing has what shards' leaders and placement share about transactions that cross shard boundaries.
//
// A transaction crosses a key if it may write on both sides: below it, and at or above it. Within one shard a
// transaction is a part of one log entry. Across a boundary it takes up to four, and holds its keys meanwhile. So
// placement avoids such boundaries as long as a split would spread nothing (placement/transactions.go).
//
//	leader:     Sample of its writes ──► Report ──► placement ──► Record in the meta shard
//
// A Sample is lost with its leader. The Record is what survives elections, restarts and replaced nodes.
//
// # Formats
//
// The Record and the Report belong to cluster version 14. record.go encodes the Record, and package meta/catalog
// stores it.
package crossing
