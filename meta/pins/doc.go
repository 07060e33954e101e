// Package pins has the pins of a cluster: the prefixes that an operator keeps on chosen nodes. It validates and encodes
// them, and finds the pin of a span. Package placement decides what follows from them.
//
// These pins have nothing to do with those that hold a replica in place during a merge (replica/merge.go).
package pins
