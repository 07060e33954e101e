package server

import "github.com/kiloraft/kiloraft/server/node"

// The help of a counter's former name says which one to use.
func init() {
	for old, present := range node.DeprecatedCounters { //order-free: each sets a key of its own
		counterHelp[old] = "Deprecated: always 0."
		if present != "" {
			counterHelp[old] = "Deprecated: use kiloraft_" + present + ", which has the same value."
		}
	}
}
