package storage

import (
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// Stats holds figures for metrics and status. Counters begin at 0 when the engine is
// opened.
type Stats struct {
	WALSyncs, WALBytes, Commits          uint64
	Records                              uint64        // of all Commits together
	WALSyncTime                          time.Duration // of all WALSyncs together
	DiskBytes, MemtableBytes, CacheBytes int64
	TableBytes                           int64 // the part of DiskBytes that is neither WAL nor manifest: tables and blob files
	BlobBytes                            int64 // the part of TableBytes that is in blob files
	BlobGarbageBytes                     int64 // the part of BlobBytes that no table refers to, estimated
	Compactions, Flushes, Ingests        uint64
	FlushedBytes                         uint64 // of the tables and blob files that flushes have written
	CompactedBytes                       uint64 // of the tables that compactions have written
	L0Sublevels                          int
}

// Stats returns current figures. It takes Pebble's lock and reads all levels, so do not
// call it on a hot path.
func (e *Engine) Stats() Stats {
	m := e.db.Metrics()
	syncs, syncTime := e.WALSyncs()
	return Stats{
		WALSyncs:         syncs,
		WALSyncTime:      syncTime,
		WALBytes:         m.WAL.BytesWritten,
		Commits:          e.commits.Load(),
		Records:          e.records.Load(),
		DiskBytes:        disk.UsedBytes(m),
		TableBytes:       tableBytes(m),
		BlobBytes:        int64(m.BlobFiles.LiveSize),
		BlobGarbageBytes: int64(float64(m.BlobFiles.LiveSize) * blobGarbage(m)),
		MemtableBytes:    int64(m.MemTable.Size),
		CacheBytes:       m.BlockCache.Size,
		Compactions:      uint64(m.Compact.Count),
		Flushes:          uint64(m.Flush.Count),
		FlushedBytes:     m.Levels[0].TableBytesFlushed + m.Levels[0].BlobBytesFlushed,
		CompactedBytes:   m.Total().TableBytesCompacted,
		Ingests:          m.Ingest.Count,
		L0Sublevels:      int(m.Levels[0].Sublevels),
	}
}

// WALSyncs returns two figures of Stats, without a lock. A simulated engine takes them in simulated time.
func (e *Engine) WALSyncs() (count uint64, total time.Duration) {
	if e.cfg.Simulated {
		return e.sim.syncs, e.sim.syncTime
	}
	var read dto.Metric
	if e.syncTimes != nil && e.syncTimes.Write(&read) == nil {
		total = time.Duration(read.GetHistogram().GetSampleSum()) // Pebble's histogram is in nanoseconds
	}
	return e.fs.Syncs.Load(), total
}

// Durations returns the histograms of the WAL's syncs and of the calls of Commit, in nanoseconds. It takes no lock of
// Pebble. A simulated engine has none.
func (e *Engine) Durations() (syncs, commits *dto.Histogram) {
	var s, c dto.Metric
	if !e.cfg.Simulated {
		_, _ = e.syncTimes.Write(&s), e.commitTimes.Write(&c) // a histogram's Write does not fail
	}
	return s.Histogram, c.Histogram
}

func newCommitTimes() prometheus.Histogram {
	buckets := prometheus.ExponentialBuckets(float64(time.Millisecond), 2, 14)
	return prometheus.NewHistogram(prometheus.HistogramOpts{Buckets: buckets})
}

func tableBytes(m *pebble.Metrics) (n int64) {
	for i := range m.Levels {
		n += m.Levels[i].TablesSize
	}
	return n + int64(m.BlobFiles.LiveSize)
}

// blobGarbage returns the fraction of the bytes in blob files that no table refers to.
func blobGarbage(m *pebble.Metrics) float64 {
	all := m.BlobFiles.ValueSize
	return float64(all-min(m.BlobFiles.ReferencedValueSize, all)) / float64(max(all, 1))
}

// SpanBytes estimates the size of a span on disk, in bytes, with the values that it has in blob files. Data that is
// only in memtables does not count.
func (e *Engine) SpanBytes(span shard.Span) (uint64, error) {
	lower, upper := spanBounds(span)
	return e.db.EstimateDiskUsage(lower, upper)
}

// DiskStallMax is the time after which an operation that hangs fails the engine.
const DiskStallMax = disk.StallMax

// DiskStall returns for how long a write or a sync has been hanging, or 0. A stall shows after 3 to 5 s, and
// for up to 4 s after its end. It takes no lock of Pebble. A simulated engine has no stalls.
func (e *Engine) DiskStall() time.Duration { return e.stalls.Longest() }
