package replica

import (
	"sync"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// readQueue collects the reads of all replicas that can be served from a new view. A view
// covers the whole engine, so one view serves gets of many shards. A scan may take a thousand
// times as long, and has a step and a view of its own. Pages of scans have their own pool, so that
// no get or batch waits behind the pages of many large lists. A batch with a range counts as a scan. It may pass
// millions of deleted keys, and the pool of batches would start one such walk after the other, until no CPU is left.
//
// The queue is bounded by the store's budget for reads. backlog.go orders it when reads wait long.
type readQueue struct {
	store     *Store
	gets      lookupQueue[*read]
	batches   lookupQueue[*read] // and the meta shard's scans, and validations; each has a view of its own
	serveScan func()             // scanStep, bound once

	mu          sync.Mutex
	scans       fifo[*read] // a step is submitted for each
	scanBacklog readBacklog
}

// validatedAsGetsMax is the number of keys up to which a validation shares its view with gets.
const validatedAsGetsMax = 16

func (q *readQueue) init(s *Store) {
	q.store, q.serveScan = s, q.scanStep
	// Together they leave a quarter of the pool to the timers and to its other users.
	cfg := lookupConfig[*read]{store: s, pool: s.cfg.DiskPool, prepare: q.begin, lookUp: (*read).serve}
	cfg.perStepMax, cfg.stepsMax = getsPerView, max(s.cfg.DiskWorkers/2, 1)
	cfg.backlog = &readBacklog{store: s}
	q.gets.init(cfg)
	cfg.perStepMax, cfg.stepsMax = 1, max(s.cfg.DiskWorkers/4, 1)
	cfg.backlog = &readBacklog{store: s}
	q.batches.init(cfg)
	q.scanBacklog.store = s
}

// addConfirmed queues reads that their group has confirmed. The slice stays the group's.
func (q *readQueue) addConfirmed(confirmed []raftgroup.ReadRequest) {
	reads := make([]*read, 0, getsPerView)
	for _, x := range confirmed {
		rd := x.(*read)
		rd.confirmed = true
		reads = append(reads, rd)
	}
	q.addAll(reads)
}

// addAll queues reads, and overwrites the slice. Once a read is queued, it may be served and its memory reused.
func (q *readQueue) addAll(reads []*read) {
	gets, now := reads[:0], q.store.slow.now()
	for _, rd := range reads {
		rd.queuedAt, rd.servedAt = now, 0
		switch kind := rd.command.Kind; {
		case kind == shard.KindGet, kind == shard.KindGetChanged, kind == shard.KindFindLeased:
			gets = append(gets, rd)
		case rd.command.Validation && rd.command.Elements() <= validatedAsGetsMax && !rd.command.HasRanges():
			gets = append(gets, rd)
		case rd.r.shardID == shard.MetaID, rd.command.Validation: // routing and writes must not wait behind scans
			q.batches.add(rd)
		case kind == shard.KindScan, kind == shard.KindUsage, kind == shard.KindHistory, rd.command.HasRanges():
			q.mu.Lock()
			q.scans.push(rd)
			q.mu.Unlock()
			q.store.cfg.ScanPool.Submit(q.serveScan)
		default:
			q.batches.add(rd)
		}
	}
	q.gets.add(gets...)
}

func (q *readQueue) add(rd *read) { q.addAll([]*read{rd}) }

// scanStep serves the next scan.
func (q *readQueue) scanStep() {
	q.mu.Lock()
	reads := q.scanBacklog.take(&q.scans, make([]*read, 0, 1), 1)
	q.mu.Unlock()
	for _, rd := range q.begin(reads) {
		v := q.store.openView()
		rd.serve(v)
		if err := v.Close(); err != nil {
			q.store.cfg.Logger.Error("failed to close a view of the store", "error", err)
		}
	}
}

// begin answers reads from the row cache, and returns those that need a view. Each begins before that is opened; see
// seqlock.
func (q *readQueue) begin(reads []*read) []*read {
	begun, now := reads[:0], q.store.slow.now()
	for _, rd := range reads {
		if rd.wait == waitedInVain {
			rd.fail(shard.ErrBusy)
			continue
		}
		if !rd.begin() {
			continue
		}
		if rd.servedAt = now; rd.lookInCache() {
			rd.serve(nil)
		} else {
			begun = append(begun, rd)
		}
	}
	return begun
}
