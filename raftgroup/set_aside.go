package raftgroup

import (
	"fmt"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
)

// A recovery makes one replica its shard's only voter, and removes all others. They may have
// acknowledged writes that the recovered replica lacks. So before a replica is erased that was
// removed by a recovery, its store is set aside (storage.Engine.SetAside).
//
// The evidence of a removal tells the two kinds apart. Replica IDs grow by one with each new
// replica, but a recovery leaves a gap of at least shard.RecoveryJump. The gap stays between a
// replica and all that follow it, however late the replica learns of its removal, and whatever
// became of the shard since.
//
// Most replicas of a node learn of a recovery at about the same time. The store is set aside
// once for all of them: setAsideDelay after the first.
//
// Invariant: a replica that was removed by a recovery is erased only when a copy of the store is
// durable that was begun after the replica had stopped. A crash in between brings the replica back.
// It learns of its removal again, and another copy is made.
//
// Data in quarantine is set aside too, because the minority may be right. There are three ways in which it could go:
//
//   - Its replica is removed. The removal waits for the copy.
//   - A snapshot replaces it, or absorbs its replica. The snapshot is refused until there is a copy.
//   - A split has no child on this node (apply_split.go). A split cannot wait, so the parent's replica stops.
const (
	setAsideDelay = 5 * time.Second
	// setAsideBackoff is the time until the next attempt after one that has failed, for example
	// because the disk is full.
	setAsideBackoff = 30 * time.Second
)

// setAside sets the store aside for replicas that a recovery has removed, and for data in quarantine.
type setAside struct {
	h *Host

	mu      sync.Mutex
	waiting []*Group // stopped
	running bool     // the next copy is scheduled, or being made

	pausedUntil time.Duration // a copy has failed, and awaited asks for no other until then
}

// add makes a copy of the store before g, which has stopped, is erased.
func (s *setAside) add(g *Group) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, g)
	if !s.running {
		s.running = true
		s.h.env.AfterFunc(setAsideDelay, s.h.ingestQueue, s.run)
	}
}

// awaited reports whether a span has data in quarantine that must be set aside before it goes, and if so asks for the
// copy. That has no delay, because the shard may lack a voter meanwhile.
func (s *setAside) awaited(span shard.Span) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.h.cfg.Quarantine.NeedsCopy(span) {
		return false
	}
	if !s.running && s.h.env.Now() >= s.pausedUntil {
		s.running = true
		s.h.ingestQueue.Submit(s.run)
	}
	return true
}

// run makes one copy for all replicas that wait. It blocks on the disk.
func (s *setAside) run() {
	h := s.h
	h.ingesting.RLock()
	defer h.ingesting.RUnlock()
	if h.closed.Load() {
		return
	}
	s.mu.Lock()
	groups := s.waiting
	s.waiting = nil
	s.mu.Unlock()
	dir, err := s.makeCopy(len(groups) > 0)
	next := setAsideDelay
	switch {
	case err != nil:
		h.log.Error("failed to set aside a copy of the store; keeping the data of replicas that are quarantined "+
			"or were removed by a recovery", "error", err)
		next = setAsideBackoff
	case len(groups) == 0:
		h.log.Warn("replacing a replica that differs from the others; a copy of the store was set aside first", "copy", dir)
	default:
		h.log.Warn("a recovery removed replicas from this node; a copy of the store was set aside first", "replicas", len(groups), "copy", dir)
		for _, g := range groups {
			g.removal.copied.Store(true) // the next tick erases the replica
		}
		groups = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, groups...)
	s.running = len(s.waiting) > 0
	if s.running {
		h.env.AfterFunc(next, h.ingestQueue, s.run)
	}
	if err != nil {
		s.pausedUntil = h.env.Now() + setAsideBackoff
	}
}

// makeCopy sets the store aside. The number of copies does not limit a recovery, which an operator has asked for.
func (s *setAside) makeCopy(recovered bool) (dir string, err error) {
	if copies, _ := s.h.engine.SetAsideCopies(); copies >= quarantine.CopiesMax && !recovered {
		return "", fmt.Errorf("its folder set-aside has %d copies; delete one, as `kiloraft doctor` says", copies)
	}
	complete := s.h.cfg.Quarantine.BeginCopy()
	if dir, err = s.h.engine.SetAside(); err == nil {
		complete()
	}
	return dir, err
}

// refuseIfQuarantined returns an error while a snapshot could replace data in quarantine that has no copy. It reads the
// store, and is safe for concurrent use.
func (g *Group) refuseIfQuarantined() error {
	h := g.host
	if h.cfg.Quarantine.IsEmpty() {
		return nil
	}
	state, found, err := h.engine.ReplicaState(g.shard)
	if !found {
		return err
	}
	span := state.Descriptor.Span
	if merge := state.Descriptor.Merge; merge.Phase == shard.MergeOpen {
		if state, found, err = h.engine.ReplicaState(merge.Right); found {
			span.End = state.Descriptor.Span.End
		}
	}
	if h.setAside.awaited(span) {
		return fmt.Errorf("the replica of shard %d is in quarantine, and not set aside yet: %w", g.shard, shard.ErrBusy)
	}
	return err
}

// awaitsQuarantinedCopy is awaitsCopy for data in quarantine. An absorbed replica leaves its data to another one.
func (r *removal) awaitsQuarantinedCopy() bool {
	h := r.g.host
	if h.cfg.Quarantine.IsEmpty() {
		return false
	}
	// The stored span is what goes; a machine that has failed may have another. After an error the erasure fails, too.
	state, found, _ := h.engine.ReplicaState(r.g.shard)
	absorbed, _ := h.hasTombstone(r.g.shard, r.g.replica)
	return found && !absorbed && h.setAside.awaited(state.Descriptor.Span)
}

// awaitsCopy reports whether the store must be set aside before this replica may be erased. The
// first call asks for the copy. The replica has stopped.
func (r *removal) awaitsCopy(nextAllowed shard.ReplicaID) bool {
	if !r.g.initialized || !r.g.replica.RecoveredBefore(nextAllowed) || r.copied.Load() {
		return false
	}
	if !r.copying.Swap(true) {
		r.g.host.setAside.add(r.g)
	}
	return true
}

// atRest reports whether the replica's removal needs no further turn for now. A replica that waits
// for a copy of the store, or for the end of a pin, continues with a tick.
func (r *removal) atRest() bool {
	return r.erased.Load() || r.pinned || r.quarantined || (r.copying.Load() && !r.copied.Load())
}
