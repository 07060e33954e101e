// Package meta defines what the meta shard stores about a cluster: its nodes, the directory of shards, settings, users,
// limits, pins and backups.
//
// The meta shard is an ordinary shard, and this folder is its client. It encodes the records and changes them safely, but
// decides nothing. The floors above it do: package placement, for example, chooses the [Home], and stores it here.
//
// # Packages
//
//	catalog    reads and writes the records
//	pins       the pins of prefixes to nodes, and their encoding
//	crossing   samples of the transactions that cross shard boundaries, and the record of postponed splits
//	metatest   a meta shard in memory, for tests
package meta
