// Package spool sorts more records than fit into memory, in a temporary file.
//
// Records are collected in runs of runBytes. Each run is sorted and appended to the file. Reading merges the runs, and holds only
// the header of each run's next record.
//
// Invariant: a file has no name from before its first byte is written. So its space is given back when it is closed, also by
// a crash.
package spool
