package replica

import (
	"errors"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quota"
)

// SetQuotaGuard sets the guard that refuses puts to full prefixes; nil: none is full.
func (s *Store) SetQuotaGuard(g *quota.Guard) { s.quotaGuard.Store(g) }

// Tally returns the tallies of the shards that this node leads, and begins the counts that are due (package quota). segments are
// disjoint and in order; it keeps their keys. It neither reads the disk nor wakes a group.
func (s *Store) Tally(segments []quota.Segment) []quota.Tally { return s.maintenance.Tally(segments) }

// checkQuotas returns a QuotaError if a command has a put to a full prefix. The coordinator of a transaction checks the whole batch, and
// every other shard its share. A part that is prepared is resolved in any case.
func (s *Store) checkQuotas(c *shard.Command) error {
	err := s.quotaGuard.Load().Check(c)
	if err != nil && !errors.Is(err, shard.ErrBusy) {
		s.stats.quotaRefusals.Add(1)
	}
	return err
}
