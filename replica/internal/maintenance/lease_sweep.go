package maintenance

import (
	"errors"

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
	m       *Manager
	running bool
	empty   bool   // the last page was the whole index, and left nothing
	added   uint64 // storage.Engine.LeaseEntriesAdded at the last start
	resume  []byte
}

const addedPerValid = 8

func (w *leaseSweeper) start() {
	added := w.m.cfg.Engine.LeaseEntriesAdded()
	if w.running || w.empty && added == w.added {
		return
	}
	w.running, w.empty = true, false
	w.sweep(int(added-w.added) / addedPerValid)
	w.added = added
}

// sweep reads pages until it has read more than a number of valid entries, or the last page.
func (w *leaseSweeper) sweep(entries int) {
	resume := w.resume
	w.m.cfg.DiskPool.Submit(func() {
		if w.m.closed.Load() {
			return
		}
		began := w.m.cfg.Env.Now()
		page, err := w.m.cfg.Engine.SweepLeaseIndex(resume)
		w.m.cfg.Store.ReportOrphans(page.Valid)
		next := func() { w.swept(&page, entries-len(page.Valid), err) }
		if rest := w.m.pacer.Rest(w.m.cfg.Env.Now()-began, float64(len(page.Valid)+page.Removed)); rest > 0 {
			w.m.cfg.Env.AfterFunc(rest, w.m.cfg.Queue, next)
		} else {
			w.m.cfg.Queue.Submit(next)
		}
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
		w.m.cfg.Logger.Warn("failed to clean up the index of leased keys; retrying", "error", err)
	}
	if w.running = err == nil && page.Resume != nil && entriesLeft >= 0; w.running {
		w.sweep(entriesLeft)
	}
}
