package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// leaseSweeper removes stale entries from the store's lease index, page by page. With each tick of the maintenance it
// reads at least one page. Reading valid entries gains nothing, so it stops when it has read one of them for each
// addedPerValid entries that were added since the last tick. Whatever the rate of writes, that bounds the stale entries
// by about addedPerValid times the valid ones, and those of one tick.
//
// An index that was found empty is not read until it gets an entry.
//
// The sweep also finds orphans: keys whose lease has no record, and would never end. Only a recovery leaves them, if
// it loses a grant in the meta shard or a delete in the key's shard.
//
// It belongs to the queue of the maintenance.
type leaseSweeper struct {
	m       *maintenance
	running bool
	empty   bool   // the last page was the whole index, and left nothing
	added   uint64 // storage.Engine.LeaseEntriesAdded at the last start
	resume  []byte
}

const (
	addedPerValid     = 8
	endOrphansTimeout = 5 * time.Second
)

func (w *leaseSweeper) start() {
	added := w.m.store.cfg.Engine.LeaseEntriesAdded()
	if w.running || w.empty && added == w.added {
		return
	}
	w.running, w.empty = true, false
	w.sweep(int(added-w.added) / addedPerValid)
	w.added = added
}

// sweep reads pages until it has read more than a number of valid entries, or the last page.
func (w *leaseSweeper) sweep(entries int) {
	s, resume := w.m.store, w.resume
	s.cfg.DiskPool.Submit(func() {
		if w.m.closed.Load() {
			return
		}
		page, err := s.cfg.Engine.SweepLeaseIndex(resume)
		s.reportPossibleOrphans(page.Valid)
		w.m.queue.Submit(func() { w.swept(&page, entries-len(page.Valid), err) })
	})
}

func (w *leaseSweeper) swept(page *storage.LeaseSweep, entriesLeft int, err error) {
	switch {
	case err == nil:
		w.empty = w.resume == nil && page.Resume == nil && len(page.Valid) == 0
		w.resume = page.Resume
	case errors.Is(err, storage.ErrReplaced):
		w.added -= uint64(max(entriesLeft, 0) * addedPerValid) // the next tick makes up for it
	default:
		w.m.store.cfg.Logger.Warn("the index of leased keys could not be swept; trying again", "error", err)
	}
	if w.running = err == nil && page.Resume != nil && entriesLeft >= 0; w.running {
		w.sweep(entriesLeft)
	}
}

// reportPossibleOrphans names to the lessor the leases of those keys that this node leads and a recovery may have
// concerned. If that fails, the next pass over the index repeats it.
func (s *Store) reportPossibleOrphans(keys []shard.LeasedKey) {
	if len(keys) == 0 || s.cfg.MetaRecovered == nil {
		return
	}
	var ids []shard.LeaseID
	metaRecovered := s.cfg.MetaRecovered()
	for _, k := range keys {
		r := s.replicas.covering(&shard.Command{Kind: shard.KindGet, Key: k.Key})
		if r != nil && r.leadership.Load().Leading && (metaRecovered || r.descriptor.Load().WasRecovered()) {
			ids = append(ids, k.Lease)
		}
	}
	if len(ids) > 0 {
		s.cfg.Shards.Do(shard.Command{Kind: shard.KindEndOrphans, Leases: &shard.LeaseRequest{IDs: slices.Compact(ids)}}, endOrphansTimeout, func(shard.Result, error) {})
	}
}
