package clusterversion

import (
	"fmt"
	"sync/atomic"
)

// Gate has the State of a running node. It is safe for concurrent use, and a question to it costs one
// atomic load. The node's store owns it, and raises it after the new state is durable.
type Gate struct{ state atomic.Pointer[State] }

// NewGate returns a gate in the given state.
func NewGate(s State) *Gate {
	g := new(Gate)
	g.state.Store(&State{Newest: s.Newest, Minimum: V1, Active: V1})
	g.Raise(s.Minimum, s.Active)
	return g
}

// State returns the current state.
func (g *Gate) State() State { return *g.state.Load() }

// IsActive reports whether the node may send and store what belongs to version v.
func (g *Gate) IsActive(v Version) bool { return v <= g.state.Load().Active }

// Raise makes the minimum and the active version at least the given ones.
func (g *Gate) Raise(minimum, active Version) {
	for {
		old := g.state.Load()
		next := State{Newest: old.Newest, Minimum: max(old.Minimum, minimum), Active: max(old.Active, active)}
		if next.Active > next.Minimum || next.Minimum > next.Newest {
			panic(fmt.Sprintf("cluster versions out of order: %+v", next))
		}
		if g.state.CompareAndSwap(old, &next) {
			return
		}
	}
}
