package storage

import (
	"bytes"
	"math"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// From cluster version 4 on Pebble separates large values. A flush writes them to blob files, and its tables hold references.
// Compactions copy the references, so a value is written once instead of once for each level.
//
// A compaction that drops a reference frees no space, except with the last reference to a file. So Pebble rewrites the
// emptiest blob files while too much of all their content is garbage.
//
// Only versions are separated. Log entries are truncated soon, and the records of the system keyspace are few.
//
// Invariant: a store writes no blob file, and no attribute, before version 4 is active.
//
// disk/blob_damage.go finds damage to blob files. blob_upkeep.go does the work that Pebble does not begin by itself.
const (
	// separatedBytesMin is the length from which a version's record is separated. Kubernetes' leases and events are
	// above it. In tables they would be nine tenths of what compactions write under its load.
	separatedBytesMin = 512
	// blobDepthMax is the number of blob files with overlapping keys that a table may refer to. Beyond it a compaction writes the
	// values anew, in order of key. Writes to random keys add one with each flush, so a store that is filled by n flushes writes
	// its values n/(2*blobDepthMax) more times. The price of a high bound is that a scan reads from many files.
	blobDepthMax = 1000
	// deferredDepthMax replaces it while L0 is deep. It still bounds the memory of the references.
	deferredDepthMax = 4 * blobDepthMax
	// blobGarbageRatio is the fraction of all bytes in blob files that may be garbage on a disk with room.
	blobGarbageRatio = 0.2
	// blobAgeMin is the age from which a blob file may be rewritten.
	blobAgeMin = 10 * time.Second
)

// blobPolicy tells Pebble which values to separate and when to write them anew. Pebble asks for each flush and compaction, and may hold
// its lock then.
type blobPolicy struct {
	gate   *clusterversion.Gate
	ageMin time.Duration
	// found: the store had blob files at its start. Pebble compacts before Open has read the active version, and without
	// separation it would copy values back into tables.
	found bool
	// mayRead: compactions may read blob files. Open has seen that all exist, and damage ends the process before Pebble panics.
	mayRead atomic.Bool

	diskPressure atomic.Int32 // percent
	separating   atomic.Int32 // compactions under way that have to separate the values in their tables

	sortingDeferred atomic.Bool
}

// configure sets the options for value separation.
func (p *blobPolicy) configure(o *pebble.Options) {
	o.Experimental.ValueSeparationPolicy = p.current
	o.Experimental.SpanPolicyFunc = p.forSpan
	o.Experimental.ShortAttributeExtractor = p.attribute
}

func (p *blobPolicy) enabled() bool { return p.found || p.gate.IsActive(clusterversion.V4) }

func (p *blobPolicy) current() pebble.ValueSeparationPolicy {
	policy := pebble.ValueSeparationPolicy{Enabled: p.enabled(), MinimumSize: separatedBytesMin, MaxBlobReferenceDepth: blobDepthMax,
		RewriteMinimumAge: p.ageMin, TargetGarbageRatio: p.garbageRatio()}
	switch {
	case !p.mayRead.Load():
		policy.MaxBlobReferenceDepth, policy.TargetGarbageRatio = math.MaxInt32, 1
	case p.separating.Load() > 0:
		policy.MaxBlobReferenceDepth = 0 // a compaction that keeps its references separates nothing
	case p.sortingDeferred.Load():
		policy.MaxBlobReferenceDepth = deferredDepthMax
	}
	return policy
}

// garbageRatio returns the garbage that is tolerated: down to a twentieth of blobGarbageRatio as the disk gets full.
func (p *blobPolicy) garbageRatio() float64 {
	return blobGarbageRatio * float64(max(100-p.diskPressure.Load(), 5)) / 100
}

// observe takes the metrics while compactions run, and reports whether more of them should: if the garbage exceeds what
// is tolerated by half, or to pass those that sort values. These read each value from a random place, which takes up to
// minutes. If they had all slots, L0 would grow until writes stall.
func (p *blobPolicy) observe(m *pebble.Metrics) (behind bool) {
	deferSorting := m.BlobFiles.LiveCount > blobDepthMax && m.Levels[0].Sublevels >= disk.UnpacedSublevels
	p.sortingDeferred.Store(deferSorting)
	return deferSorting || blobGarbage(m) > 1.5*p.garbageRatio()
}

// versionsLower is the lower bound of all versions. Only they follow it.
var versionsLower = appendDataKey(nil, []byte{shard.UserKeyspace})

// forSpan is a pebble.SpanPolicyFunc.
func (p *blobPolicy) forSpan(start []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	if p.enabled() && bytes.Compare(start, versionsLower) < 0 {
		return pebble.SpanPolicy{ValueStoragePolicy: pebble.ValueStorageLowReadLatency}, versionsLower, nil
	}
	return policy, nil, nil
}

// Pebble keeps an attribute of three bits with the reference to a value. That is too little for a header, but enough for the one
// KeyMeta that follows from the version's revision.
const (
	attributeNone pebble.ShortAttribute = 0
	// attributeCreates: the version has created its key, and names no lease.
	attributeCreates pebble.ShortAttribute = 1
	// attributeDeposit: the version is a deposit, so it has no value although it may be long.
	attributeDeposit pebble.ShortAttribute = 2
)

// createdAt returns the KeyMeta of a version with attributeCreates.
func createdAt(rev shard.Revision) shard.KeyMeta {
	return shard.KeyMeta{CreateRevision: rev, Version: 1}
}

// attribute is a pebble.ShortAttributeExtractor. A malformed record is left to its reader.
func (p *blobPolicy) attribute(key []byte, _ int, record []byte) (pebble.ShortAttribute, error) {
	if isDeposit(record) && bytes.Compare(key, versionsLower) >= 0 {
		return attributeDeposit, nil
	}
	if len(record) < separatedBytesMin || !p.enabled() {
		return attributeNone, nil
	}
	_, rev, keyErr := parseDataKey(key)
	h, _, err := decodeVersion(record)
	if keyErr == nil && err == nil && rev != 0 && h.KeyMeta == createdAt(rev) {
		return attributeCreates, nil
	}
	return attributeNone, nil
}
