package raftgroup

import (
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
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
const (
	setAsideDelay = 5 * time.Second
	// setAsideBackoff is the time until the next attempt after one that has failed, for example
	// because the disk is full.
	setAsideBackoff = 30 * time.Second
)

// setAside sets the store aside for replicas that a recovery has removed.
type setAside struct {
	h *Host

	mu      sync.Mutex
	waiting []*Group // stopped
	running bool     // the next copy is scheduled, or being made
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
	dir, err := h.engine.SetAside()
	next := setAsideDelay
	if err != nil {
		h.log.Error("replicas that a recovery has removed keep their data in the store, because it cannot be set aside", "replicas", len(groups), "error", err)
		next = setAsideBackoff
	} else {
		h.log.Warn("a recovery has removed replicas of this node; the store as it was before is set aside", "replicas", len(groups), "copy", dir)
		for _, g := range groups {
			g.removal.copied.Store(true) // the next tick erases the replica
		}
		groups = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, groups...)
	if s.running = len(s.waiting) > 0; s.running {
		h.env.AfterFunc(next, h.ingestQueue, s.run)
	}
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
	return r.erased.Load() || r.pinned || r.copying.Load() && !r.copied.Load()
}
