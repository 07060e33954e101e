// Command replay applies recorded raft logs to a store, and prints all that the state machine returns.
//
//	replay BASE RECORDED
//
// RECORDED is the store of a node that has run on while the node of BASE was down, so that its logs have all
// that BASE lacks. The command applies those entries to BASE, which it changes. It prints a line for each
// operation and membership change, and the digest of the shard after each entry.
//
// The tests compile it with today's packages and with those of earlier commits, and compare what the two print. So it
// uses only what commit 6e50a5b had, and prints results in the encodings of clients and stores.
//
// The command fails unless each shard ends with the digest that it has in RECORDED. So a replay does what the
// recording node has done.
package main
