// Package autocompact describes when a cluster advances its compacted revision by itself, as etcd's flags
// --auto-compaction-* and --quota-backend-bytes do. Package shard/internal/maintenance follows these rules.
package autocompact
