// Package cluster has the commands with which an operator watches and changes a running cluster: status,
// doctor, top, node, shard, ops, placement, settings and upgrade.
package cluster
