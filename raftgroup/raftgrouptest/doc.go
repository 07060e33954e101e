// Package raftgrouptest helps tests of packages that use raft groups. It completes the configuration of a host, and
// appends entries to raft logs for those that do not know raft's types.
package raftgrouptest
