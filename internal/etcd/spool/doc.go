// Package spool sorts more records than fit into memory, in a temporary file.
//
// Records are collected in runs of runBytes. Each run is sorted and appended to the file: first the keys with the lengths of their
// data, then the data. Reading merges the keys of all runs, and reads data only on request. So data is written once, and a pass that
// needs only keys and lengths is cheap.
//
// A Spool holds one run in memory, or readBytes while it is read. Each run in the file adds about 200 bytes and its next key.
//
// Invariant: a file has no name from before its first byte is written. So its space is given back when it is closed, also by
// a crash.
package spool
