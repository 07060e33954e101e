package policyseq

import (
	"errors"
	"sync/atomic"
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
	onRise   func()
}

// NewHeard returns a Heard at 0. onRise is called after each rise, and must not block.
func NewHeard(onRise func()) *Heard {
	return &Heard{onRise: onRise}
}

// Sequence returns the number.
func (h *Heard) Sequence() uint64 {
	if h == nil {
		return 0
	}
	return h.sequence.Load()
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
