package join

import "slices"

// With --init-alone the flags name no other node, although the cluster may have grown since. So an empty node listens
// before it founds, like a member whose list has only itself (initialize_member.go). A caller then counts like an
// address of --join, and the node founds nothing.

// loneStart is the part of an Initializer that InitializerConfig.Alone configures. It belongs to its queue.
type loneStart struct {
	callers []string
	rounds  int // without a caller
}

// decide is decideInitialization for --init-alone. asked are the callers that had come before the round.
func (l *loneStart) decide(self string, token uint64, asked []string, answers map[string]introduced) initialization {
	if len(l.callers) == 0 {
		l.rounds++
		return initialization{found: l.rounds > loneRounds, waitsFor: waitsForCalls}
	}
	d := decideInitialization(self, token, slices.Sorted(slices.Values(asked)), answers)
	d.found, d.waitsFor = false, "the cluster at "+l.callers[0]+", which has a node at this address"
	d.initRefusal = "it waits for " + d.waitsFor
	return d
}
