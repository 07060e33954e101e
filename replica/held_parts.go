package replica

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// HeldPart is a part of a transaction that a replica holds.
type HeldPart struct {
	*shard.Part
	Age time.Duration // since this leader first saw it; 0 if the replica does not lead
}

// MayWrite reports whether the part may write a key. Then it blocks reads of the key, too.
func (p *HeldPart) MayWrite(key []byte) bool {
	return p.Blocks(&shard.Command{Kind: shard.KindGet, Key: key})
}

// OldParts are the parts of a shard that have no outcome for OldPartAge or longer. Most likely the shard
// that decides them has no majority.
type OldParts struct {
	Count   int
	Oldest  HeldPart
	Blocked int // operations that wait now, for any part of the shard
}

// OldPartAge is far above the time that a transaction takes, and above what a new leader needs to end it.
const OldPartAge = 10 * time.Second

// OldParts returns the old parts that the replica holds as a leader. Without any, Count is 0.
func (r *Replica) OldParts() (old OldParts) {
	for _, p := range r.heldParts() {
		if p.Age < OldPartAge || p.IsSweep() {
			continue
		}
		old.Count++
		if p.Age > old.Oldest.Age {
			old.Oldest = p
		}
	}
	if old.Count > 0 {
		old.Blocked = r.blocked.count()
	}
	return old
}

// Sweeps returns the sweeps of the replica. Their Age includes the time before the decision.
func (r *Replica) Sweeps() []HeldPart {
	return slices.DeleteFunc(r.heldParts(), func(p HeldPart) bool { return !p.IsSweep() })
}

func (r *Replica) heldParts() (held []HeldPart) {
	parts := r.parts.Load()
	if parts == nil {
		return nil
	}
	now := r.store.cfg.Env.Now()
	r.resolver.mu.Lock()
	defer r.resolver.mu.Unlock()
	for _, p := range *parts {
		h := HeldPart{Part: p}
		if at, seen := r.resolver.seen[p.Attempt()]; seen && r.leadership.Load().Leading {
			h.Age = now - at
		}
		held = append(held, h)
	}
	return held
}

// addPartStats adds the parts and sweeps that this node's leaders hold, and the operations that wait for them.
func (s *Store) addPartStats(stats *Stats) {
	for _, r := range s.replicas.all() {
		stats.Precedences += int64(r.blocked.precedenceCount.Load())
		if r.parts.Load() == nil || !r.leadership.Load().Leading {
			continue
		}
		stats.Blocked += int64(r.blocked.count())
		for _, p := range r.heldParts() {
			if p.IsSweep() {
				stats.Sweeps++
				continue
			}
			stats.PartsHeld++
			stats.OldestPart = max(stats.OldestPart, p.Age)
		}
	}
}

// The parts of one shard are in memory, both encoded and decoded. A compare or an operation takes about 200 bytes
// there, however short its key is.
const (
	partBytesMax    = 16 << 20
	partElementsMax = 200_000
)

// admitsPart reports whether a part may be added. elements are its compares and operations.
func (r *Replica) admitsPart(bytes, elements int) bool {
	if parts := r.parts.Load(); parts != nil {
		for _, p := range *parts {
			bytes += p.Bytes()
			elements += p.Prepare.Elements()
		}
	}
	return bytes <= partBytesMax && elements <= partElementsMax
}

// hasPart reports whether an attempt has left a part here: its coordinator has lost the answer.
func (r *Replica) hasPart(a shard.AttemptID) bool {
	s, _ := r.State()
	return s.Part(a) != nil
}
