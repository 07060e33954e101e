// Package raftgrouptest helps tests of packages that use raft groups. It completes the configuration of a host. For
// those that do not know raft's types, it appends entries to raft logs, and finds the votes and acknowledgements in a
// frame.
package raftgrouptest
