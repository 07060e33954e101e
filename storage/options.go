package storage

import (
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/cockroachkvs"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/memory"
	"github.com/kiloraft/kiloraft/storage/internal/sizing"
)

// Writes wait when memtablesMax memtables exist. Pebble takes the memory of memtables out of the block
// cache, so the cache's size is the budget of both. A memtable costs disk space, too: Pebble keeps
// memtablesMax+2 WALs of that size, and there is the ballast. The options have the ceilings; footprint.go keeps a
// store with little load below them.
const memtablesMax = 3

// simulatedMemtableBytes is the size that Pebble gives its first memtable, whatever its
// options say. A simulated engine uses it for all memtables. Else the size from which a
// batch is too large for a memtable would depend on the memtables before.
const simulatedMemtableBytes = 256 << 10

func baseOptions() *pebble.Options {
	o := &pebble.Options{
		// Pebble's default is its oldest format. That has no columnar blocks, and no WAL sync chunks,
		// which distinguish corruption from a torn tail. Open sets the format of the store's version.
		FormatMajorVersion: pebbleFormat(clusterversion.V1),
		// These belong together: blocks that were written with one key schema cannot be
		// read with another, and the collectors parse the keys.
		Comparer:                comparer,
		KeySchema:               cockroachkvs.KeySchema.Name,
		KeySchemas:              sstable.MakeKeySchemas(&cockroachkvs.KeySchema),
		BlockPropertyCollectors: cockroachkvs.BlockPropertyCollectors,
	}
	for i := range o.Levels {
		l := &o.Levels[i]
		l.BlockSize = 32 << 10
		l.IndexBlockSize = 256 << 10
		l.FilterPolicy = bloom.FilterPolicy(filterBitsPerKey)
		l.Compression = func() *block.CompressionProfile { return sstable.SnappyCompression }
	}
	return o
}

// serverOptions returns the options for a store on a real disk of diskBytes, 0 if that is unknown.
func serverOptions(memoryBytes int64, diskBytes uint64) *pebble.Options {
	o, budget := baseOptions(), memory.Divide(memoryBytes)
	o.CacheSize = budget.Pebble
	// A flush gives its blob files the block size of level 0, and a get reads a whole block.
	o.Levels[0].BlockSize = 8 << 10
	// A get also reads a whole block of the index, and the indexes of a large store outgrow the cache. The tables of
	// flushes are small and hot, and a second level in their index would only cost CPU.
	for i := 1; i < len(o.Levels); i++ {
		o.Levels[i].IndexBlockSize = 32 << 10
	}
	// Go's size classes around the two block sizes. Without cgo a cached block of a little more than 32 KiB takes 40.
	o.AllocatorSizeClasses = []int{6912, 8192, 9472, 28672, 32768, 40960}
	o.MemTableSize = uint64(budget.Memtable)
	if diskBytes > 0 {
		o.MemTableSize = min(o.MemTableSize, diskBytes/memtablesPerDisk)
	}
	o.MemTableSize = max(o.MemTableSize, sizing.MemtableBytesMin)
	o.MemTableStopWritesThreshold = memtablesMax
	o.LBaseMaxBytes = max(64<<20, int64(o.MemTableSize))
	// A flush adds one sublevel. Writes are stopped late, because a stall stops all groups
	// at once, while more sublevels only make reads slower.
	o.L0CompactionThreshold = 4
	o.L0StopWritesThreshold = 48
	o.TargetFileSizes[0] = 4 << 20
	o.FlushSplitBytes = 8 << 20
	o.CompactionConcurrencyRange = func() (int, int) { return 1, max(2, runtime.GOMAXPROCS(0)/2) }
	// Small steady writes: an fsync on ext4 may flush others' dirty pages too.
	o.BytesPerSync = 512 << 10
	o.WALBytesPerSync = 512 << 10
	o.TargetByteDeletionRate = 128 << 20
	// The disk space of a deleted span is freed when its range tombstone is flushed.
	// Truncations of long logs write range tombstones too, so a shorter delay would flush
	// the memtables of busy stores long before they are full.
	o.FlushDelayDeleteRange = 30 * time.Second
	return o
}

// simulatedOptions returns options that leave Pebble nothing to do by itself. Commit
// flushes before a memtable is full. How full a memtable is depends on the random heights
// of its skiplist's nodes, and rotating it syncs the WAL.
func simulatedOptions() *pebble.Options {
	o := baseOptions()
	o.CacheSize = 4 << 20
	o.MemTableSize = simulatedMemtableBytes
	o.MemTableStopWritesThreshold = 1000
	o.L0StopWritesThreshold = 1 << 20
	o.DisableAutomaticCompactions = true
	o.DisableTableStats = true
	o.FlushSplitBytes = 1 << 40
	o.TargetFileSizes[0] = 1 << 40
	o.CompactionConcurrencyRange = func() (int, int) { return 1, 1 }
	o.Experimental.ReadSamplingMultiplier = -1
	o.Experimental.FileCacheShards = 1
	o.MaxOpenFiles = 200
	return o
}
