// Package autocompact describes when a cluster advances its compacted revision by itself, as etcd's flags
// --auto-compaction-* and --quota-backend-bytes do. Package replica/internal/maintenance follows these rules.
package autocompact
