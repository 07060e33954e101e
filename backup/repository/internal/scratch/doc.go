// Package scratch is a sorted map in a temporary folder, for more data than fits into memory.
//
// It is a Pebble database that is never opened again. Its process holds a lock on the folder. A folder without
// a lock was left by a process that was killed, and the next Create beside it removes it. Its files are
// encrypted with a key that exists only in memory.
package scratch
