// Package raftgrouptest helps tests of packages that use raft groups. For those that do not know raft's types, it
// appends entries to raft logs, and finds the votes and acknowledgements in a frame.
package raftgrouptest
