package machine

import (
	"bytes"
	"slices"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Check is one of the two steps of a consistency check: each replica computes a digest of
// its data as of an entry, or compares its digest with the leader's.
type Check struct {
	Position raftgroup.Position // of the entry

	// State is the replicated state as of the command, without its applied position. It is
	// nil for a comparison.
	State *storage.ReplicaState

	// For a comparison only:
	DigestIndex   uint64 // index of the entry with the KindComputeDigest
	DigestApplied uint64 // applied index of the view from which the leader computed its digest
	Digest        []byte // the leader's
}

// check adds a check to those of the turn. It changes no state: each replica compares for
// itself.
//
// The result's Detail is the index of the entry, which identifies the check. So there is one digest
// for an entry, as of its first KindComputeDigest. Later ones in the entry get the same index.
func (m *Machine) check(c *shard.Command) raftgroup.Result {
	k := Check{Position: m.position}
	if c.Kind == shard.KindComputeDigest {
		if slices.ContainsFunc(m.checks, func(k Check) bool { return k.State != nil && k.Position == m.position }) {
			return raftgroup.Result{Detail: m.position.Index}
		}
		state := m.state
		state.Applied, state.AppliedTerm = 0, 0
		k.State = &state
	} else {
		k.DigestIndex, k.DigestApplied, k.Digest = c.DigestIndex, c.DigestApplied, bytes.Clone(c.Value)
	}
	m.checks = append(m.checks, k)
	return raftgroup.Result{Detail: m.position.Index}
}

// TakeChecks returns the checks of a turn, once. Call it when the turn's batch is visible.
func (m *Machine) TakeChecks() []Check {
	checks := m.checks
	m.checks = nil
	return checks
}
