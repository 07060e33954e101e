// Package policyseq makes revocations independent of clocks. A node's copy of the users and roles is a lease, and a
// node whose clock has stood still takes an expired copy for a valid one. So nodes also tell each other the newest
// sequence number of the policy's record (catalog.PolicyRecord) that they have heard of.
//
// # Reads and watches
//
// A node hears of a change before it learns anything that has happened after it:
//
//   - Its replica of the meta shard raises the number when it applies or loads the record. So the meta shard's leader
//     has heard of every change that has returned.
//   - Nodes send a number that has risen ahead of their next frame, on connections for raft messages and on the client
//     streams that they serve to each other. So whoever gets a revision from the oracle has heard of those changes too.
//
// A node checks the caller before each response, and first waits until its copy has reached the number that it has
// heard.
//
// # Writes
//
// A write takes effect before its response is checked. So a request on behalf of a user names the sequence number under
// which the user was last checked, and the leader compares it with its own once it has the write's revision:
//
//	user's node, copy 5         shard's leader             oracle, has applied 6
//	put, checked under 5   ->   allocate              ->
//	                            hears 6               <-   6, revision
//	hears 6                <-   6, ErrOutdated
//	reads the record, checks the user under 6
//	put                    ->   …
//
// The second attempt names no number, because the user has been checked against every change that returned before the
// write began. So a write is refused at most once, however often the policy changes.
package policyseq

import (
	"errors"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// ErrOutdated refuses an attempt whose caller was checked under an older policy than the leader has heard of. Nothing
// was done. Its receiver has heard of every change that returned before the attempt was sent. Check the caller under
// that policy, and try again. Only nodes get it.
var ErrOutdated = errors.New("users or roles have changed since the caller was checked; try again")

// Outdated reports whether a check under a sequence number may have missed a change that was heard of. 0 is the number
// of a caller whose rights depend on no policy.
func Outdated(sequence, heard uint64) bool { return sequence != 0 && sequence < heard }

// Heard is the highest sequence number that a node has heard of. It is always that of a committed record, and 0 in a
// cluster that has never had users. It is safe for concurrent use. A nil Heard stays at 0.
type Heard struct {
	sequence atomic.Uint64
	gate     *clusterversion.Gate
	onRise   func()
}

// NewHeard returns a Heard at 0. onRise is called after each rise, and must not block.
func NewHeard(gate *clusterversion.Gate, onRise func()) *Heard {
	return &Heard{gate: gate, onRise: onRise}
}

// Sequence returns the number.
func (h *Heard) Sequence() uint64 {
	if h == nil {
		return 0
	}
	return h.sequence.Load()
}

// ToSend returns the number, or 0 while other nodes may not understand it.
func (h *Heard) ToSend() uint64 {
	if sequence := h.Sequence(); sequence != 0 && h.gate.IsActive(clusterversion.V13) {
		return sequence
	}
	return 0
}

// Raise sets the number, unless it is higher already.
func (h *Heard) Raise(sequence uint64) {
	for old := h.Sequence(); h != nil && old < sequence; old = h.Sequence() {
		if h.sequence.CompareAndSwap(old, sequence) {
			h.onRise()
		}
	}
}

// Caller is a user on whose behalf a node writes.
type Caller interface {
	// Recheck checks the caller against the node's copy of the policy, however old, and returns the copy's sequence
	// number. It fails if the caller has lost a right since its call began. It does not block.
	Recheck() (sequence uint64, err error)
}

// ContextKey is the key under which the context of a call has its Caller.
type ContextKey struct{}

// Context is the part of a context.Context that names a Caller.
type Context interface{ Value(key any) any }

// Transport is a transport of raft messages that carries the number.
type Transport interface {
	// SetHeardPolicy is called before the transport starts.
	SetHeardPolicy(*Heard)
}
