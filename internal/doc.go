// Package internal holds the libraries that import nothing of the store.
//
// They are:
//
//	clusterversion   the cluster version, which determines the formats that a node may write
//	codec            helpers for binary encodings
//	env              the clock and queues on which steps run, and access to the operating system
//	input            parses what people type and save
//	keystream        encrypts the bytes of a file at any offset
//	loglevel         the override of a node's log level
//	loglimit         bounds how often a line is written to a log
//	require          checks that a constructor has got its dependencies
//	spool            sorts more data than fits in memory
//	words            formats numbers for people
package internal
