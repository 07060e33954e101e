// Package successor ranks the voters that could lead a shard. Placement and a node that hands over its leaders have
// different sources for the facts, and choose by this one order. A SyncHistory tells when a transfer to any of them is
// likely to fail.
package successor
