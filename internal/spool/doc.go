// Package spool sorts more records than fit into memory, in a temporary file.
//
// Records are collected in runs of runBytes. Each run is sorted and appended to the file: first the keys with the lengths of their
// data, then the data. Reading merges the keys of all runs, and reads data only on request. So data is written once, and a pass that
// needs only keys and lengths is cheap.
//
// A Spool holds one run in memory, or readBytes while it is read. Each run in the file adds about 200 bytes and its next key.
// In a large file the buffers would become tiny, and a second round of merging would need twice the disk. So from 8 GiB
// on the runs grow, and the memory with the square root of the file's size: to 256 MiB for a terabyte.
//
// Invariant: a file has no name from before its first byte is written. So its space is given back when it is closed, also by
// a crash. What its blocks keep cannot be read, because its key ends with it (temp_file.go).
package spool
