package replica

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Stats counts requests since the start: accepted ones by kind, and failed ones by kind of error.
// A request that was accepted and failed later is in both.
type Stats struct {
	Puts, Deletes, SystemWrites uint64
	Batches, RangeDeletes       uint64 // a batch over several shards counts once, where its client sent it
	Gets, Scans                 uint64
	Reallocations               uint64 // of revisions that were stale when they were applied
	ReadRetries                 uint64 // because a descriptor changed or a snapshot was installed
	KeysWalked, KeysIndexed     uint64 // read by counts, and by builds of the indexes that spare counts that
	KeysSwept                   uint64 // deleted by the steps of large deletes that this node has proposed
	QuotaRefusals, QuotaKeys    uint64 // writes that met a full prefix; keys read by the counts for quotas
	GCThresholdsProposed        uint64
	GCRuns                      uint64 // that went through a whole replica
	VersionsCollected           uint64 // versions of keys that GC has removed
	// Consistency checks: digests computed, and comparisons with a leader's digest by result.
	Digests, ChecksSame, ChecksDiffer uint64
	// Transactions over several shards: decided ones, attempts that had to begin anew, parts whose
	// outcome had to be asked for, and how often a read or a write had to wait for a part.
	Transactions, TransactionConflicts, PartsRecovered, BlockedReads, BlockedWrites uint64
	Errors                                                                          ErrorStats

	// Requests that are outstanding now, and their bytes:
	Reads, ReadBytes, Writes, WriteBytes int64
	CountIndexBytes                      int64 // memory of the indexes of counts
	Sweeps                               int64 // of large deletes, in shards that this node leads
	// Transactions that this node coordinates now, parts that its leaders hold, operations that wait
	// for them, and the age of the oldest part.
	TransactionsRunning, PartsHeld, Blocked int64
	OldestPart                              time.Duration
}

// ErrorStats counts failed requests by kind of error.
type ErrorStats struct {
	Invalid, NotLeader, WrongShard, Busy, Dropped, Undetermined, Unavailable, Stopped, Revision, Internal uint64
}

type counters struct {
	puts, deletes, systemWrites, gets, scans, reallocations, readRetries atomic.Uint64
	keysWalked, keysIndexed, keysSwept, quotaRefusals                    atomic.Uint64
	batches, rangeDeletes                                                atomic.Uint64
	transactions, transactionConflicts, partsRecovered                   atomic.Uint64
	blockedReads, blockedWrites                                          atomic.Uint64
	transactionsRunning                                                  atomic.Int64
	errors                                                               [errorKinds]atomic.Uint64
}

const (
	errorInvalid = iota
	errorNotLeader
	errorWrongShard
	errorBusy
	errorDropped
	errorUndetermined
	errorUnavailable
	errorStopped
	errorRevision
	errorInternal
	errorKinds
)

func (c *counters) write(cmd *shard.Command) {
	switch {
	case cmd.System():
		c.systemWrites.Add(1)
	case cmd.Kind == shard.KindDelete:
		c.deletes.Add(1)
	case cmd.Kind == shard.KindBatch:
		c.batches.Add(1)
	case cmd.Kind == shard.KindDeleteRange:
		c.rangeDeletes.Add(1)
	case cmd.Kind == shard.KindPut:
		c.puts.Add(1)
	}
}

func (c *counters) read(cmd *shard.Command) {
	switch cmd.Kind {
	case shard.KindScan:
		c.scans.Add(1)
	case shard.KindBatch:
		c.batches.Add(1)
	case shard.KindGet:
		c.gets.Add(1)
	}
}

func (c *counters) failed(err error) { c.errors[errorKind(err)].Add(1) }

func errorKind(err error) int {
	switch err.(type) {
	case *shard.InvalidError, *shard.QuotaError:
		return errorInvalid
	case *shard.NotLeaderError:
		return errorNotLeader
	case *shard.WrongShardError:
		return errorWrongShard
	case *shard.NotReadyError:
		return errorUnavailable
	}
	for _, k := range [...]struct {
		err  error
		kind int
	}{
		{shard.ErrBusy, errorBusy}, {shard.ErrDropped, errorDropped}, {shard.ErrUndetermined, errorUndetermined},
		{shard.ErrUnavailable, errorUnavailable}, {shard.ErrStopped, errorStopped}, {shard.ErrMalformed, errorInvalid},
		{shard.ErrFutureRevision, errorRevision}, {shard.ErrCompacted, errorRevision},
		{shard.ErrSpansShards, errorInvalid}, {shard.ErrNoRevision, errorUnavailable},
		{shard.ErrLeaseExists, errorInvalid}, {shard.ErrTooManyLeases, errorBusy},
		{shard.ErrRangeTooWide, errorInvalid}, {shard.ErrRestoring, errorUnavailable},
	} {
		if errors.Is(err, k.err) {
			return k.kind
		}
	}
	return errorInternal
}

// Stats returns the current values of the counters.
func (s *Store) Stats() Stats {
	c, m := &s.stats, s.maintenance.Stats()
	failed := func(kind int) uint64 { return c.errors[kind].Load() }
	stats := Stats{
		Puts: c.puts.Load(), Deletes: c.deletes.Load(), SystemWrites: c.systemWrites.Load(),
		Batches: c.batches.Load(), RangeDeletes: c.rangeDeletes.Load(),
		Gets: c.gets.Load(), Scans: c.scans.Load(), Reallocations: c.reallocations.Load(), ReadRetries: c.readRetries.Load(),
		GCThresholdsProposed: m.GCThresholdsProposed, GCRuns: m.GCRuns, VersionsCollected: m.VersionsCollected,
		Transactions: c.transactions.Load(), TransactionConflicts: c.transactionConflicts.Load(), PartsRecovered: c.partsRecovered.Load(),
		BlockedReads: c.blockedReads.Load(), BlockedWrites: c.blockedWrites.Load(), TransactionsRunning: c.transactionsRunning.Load(),
		KeysWalked: c.keysWalked.Load(), KeysIndexed: c.keysIndexed.Load(), KeysSwept: c.keysSwept.Load(), CountIndexBytes: s.countBuilder.budget.Bytes(),
		QuotaRefusals: c.quotaRefusals.Load(), QuotaKeys: s.maintenance.QuotaKeysCounted(),
		Digests: m.Digests, ChecksSame: m.ChecksSame, ChecksDiffer: m.ChecksDiffer,
		Errors: ErrorStats{
			Invalid: failed(errorInvalid), NotLeader: failed(errorNotLeader), WrongShard: failed(errorWrongShard),
			Busy: failed(errorBusy), Dropped: failed(errorDropped), Undetermined: failed(errorUndetermined),
			Unavailable: failed(errorUnavailable), Stopped: failed(errorStopped), Revision: failed(errorRevision),
			Internal: failed(errorInternal),
		},
		Reads: s.readBudget.count.Load(), ReadBytes: s.readBudget.bytes.Load(),
		Writes: s.writeBudget.count.Load() + s.restoreBudget.count.Load(), WriteBytes: s.writeBudget.bytes.Load() + s.restoreBudget.bytes.Load(),
	}
	s.addPartStats(&stats)
	return stats
}
