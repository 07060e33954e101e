package replica

import "github.com/kiloraft/kiloraft/access/quota"

// SetQuotaGuard sets the guard that refuses puts to full prefixes; nil: none is full.
func (s *Store) SetQuotaGuard(g *quota.Guard) { s.quotaGuard.Store(g) }

// Tally returns the tallies of the shards that this node leads, and begins the counts that are due (package quota). segments are
// disjoint and in order; it keeps their keys. It neither reads the disk nor wakes a group.
func (s *Store) Tally(segments []quota.Segment) []quota.Tally { return s.maintenance.Tally(segments) }
