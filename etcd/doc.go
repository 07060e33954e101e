// Package etcd reads and writes etcd's flags and files. etcd's API is in etcdapi, and the ways to move etcd's
// data into a cluster are in migrate. Its code is in these packages:
//
//	member         the configuration of a node that runs as a member, with etcd's flags
//	datadir        the layout of a member's data directory
//	etcdsnapshot   etcd's snapshot files, and the database of a member
//	autocompact    the values of the setting etcd.compaction
package etcd
