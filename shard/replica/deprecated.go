package replica

// This file has the names of release f564b88.

import (
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/splitkey"
)

// Deprecated: use LastCheck.
func (r *Replica) Checked() CheckReport { return r.LastCheck() }

// Deprecated: use ConfirmLeadership.
func (r *Replica) Confirm(done func(term uint64, err error)) error {
	return r.ConfirmLeadership(done)
}

// Deprecated: use CheckConsistency.
func (s *Store) Check(id shard.ID, done func(index uint64, err error)) {
	s.CheckConsistency(id, done)
}

// Deprecated: use NewestRevision.
func (s *Store) Newest() shard.Revision { return s.NewestRevision() }

// Deprecated: use SetGCRate.
func (s *Store) SetDropRate(versions int64) { s.SetGCRate(versions) }

// Deprecated: use OnNewestRevision.
func (st *Stream) OnNews(notify func(newest shard.Revision)) { st.OnNewestRevision(notify) }

// Deprecated: use Group and its Term.
func (r *Replica) Term() uint64 { return r.Group().Term() }

// Deprecated: use splitkey.HotKey.
type HotKey = splitkey.HotKey

// Deprecated: use splitkey.HotKeysMax.
const HotKeysMax = splitkey.HotKeysMax
