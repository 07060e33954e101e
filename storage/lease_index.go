package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
)

// leaseIndex finds the keys of a lease without reading other keys. It has an entry (lease, key, revision) for each
// version that names a lease. The index belongs to the store, and is not replicated: splits, digests and sizes know
// nothing of it. A block property cannot replace it, because Pebble shows its collectors no values.
//
// Invariant: if the newest value of a key names a lease, the index has its entry. The entry is in the version's batch.
// For a snapshot it is committed before the installation.
//
// The reverse does not hold. An entry stays when its key is overwritten or deleted, or when its replica leaves. So
// readers check each entry against the data, and a sweep removes the stale ones. Only a snapshot can make a stale entry
// valid. Therefore a sweep removes nothing if it overlaps an import that has entries.
//
// After an abandoned snapshot the log may bring the same version, while a sweep is about to remove the snapshot's entry.
// So the entries of snapshots have other keys than those of the log (importedBit).
type leaseIndex struct {
	added atomic.Uint64 // entries since the store was opened

	mu           sync.Mutex // held while a sweep commits
	importsBegun uint64     // those with entries
	importsEnded uint64
}

const (
	leaseEntries   byte = 'l'
	leasePrefixLen      = 2 + 8

	importedBit = shard.MaxRevision + 1 // is set in the revision of an entry that a snapshot has brought

	// Bounds of a page of the index: the entries that are read, and the bytes of their keys.
	leasePageEntriesMax = 4096
	leasePageBytesMax   = 1 << 20
)

// leaseEntryBound returns the lower bound of the entries of a key.
func leaseEntryBound(k shard.LeasedKey) []byte {
	b := append(make([]byte, 0, leasePrefixLen+len(k.Key)+1+versionSuffixLen), localPrefix, leaseEntries)
	b = binary.BigEndian.AppendUint64(b, uint64(k.Lease))
	return append(append(b, k.Key...), sentinel)
}

type leaseEntry struct {
	shard.LeasedKey
	revision shard.Revision
}

func (x leaseEntry) key() []byte {
	return append(binary.BigEndian.AppendUint64(leaseEntryBound(x.LeasedKey), uint64(x.revision)), versionSuffixLen)
}

// parseLeaseEntry returns an entry that shares no memory with k.
func parseLeaseEntry(k []byte) (leaseEntry, error) {
	end := len(k) - versionSuffixLen - 1
	if end <= leasePrefixLen || k[len(k)-1] != versionSuffixLen || k[leasePrefixLen] != shard.UserKeyspace {
		return leaseEntry{}, malformed("a key of %d bytes is not of the lease index", len(k))
	}
	key := shard.LeasedKey{Lease: shard.LeaseID(binary.BigEndian.Uint64(k[2:])), Key: bytes.Clone(k[leasePrefixLen:end])}
	return leaseEntry{key, shard.Revision(binary.BigEndian.Uint64(k[end+1:]))}, nil
}

func (b *Batch) putLeaseEntry(lease shard.LeaseID, key []byte, rev shard.Revision) {
	b.set(leaseEntry{shard.LeasedKey{Lease: lease, Key: key}, rev}.key(), []byte{recordFormat})
	b.leaseEntries++
}

// stageLeaseEntry stages the entry of a snapshot's record, if it needs one. The record was checked.
func (i *Import) stageLeaseEntry(b *Batch, r dataRecord) error {
	if r.revision == 0 || !versionHasLease(r.value) {
		return nil
	}
	h, _, err := decodeVersion(r.value)
	if err != nil {
		return err
	}
	if x := &i.engine.leases; !i.hasLeases {
		i.hasLeases = true
		x.mu.Lock()
		x.importsBegun++
		x.mu.Unlock()
	}
	b.putLeaseEntry(h.Lease, r.key, r.revision|importedBit)
	return nil
}

// committed counts the entries of a batch once they are visible.
func (x *leaseIndex) committed(b *Batch) {
	if b.leaseEntries > 0 {
		x.added.Add(b.leaseEntries)
	}
}

func (x *leaseIndex) importEnded() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.importsEnded++
}

// leasePage is a bounded list of entries.
type leasePage struct {
	entries []leaseEntry
	bytes   int
	next    leaseEntry // the first that did not fit; zero: all did
}

// readLeaseEntries adds at most limit entries from lower on, up to those of a lease. step moves the iterator on.
func (v *View) readLeaseEntries(p *leasePage, lower []byte, last shard.LeaseID, limit uint64, step func() bool) error {
	if v.openErr != nil {
		return v.openErr
	}
	v.it.SetBounds(leaseEntryBound(shard.LeasedKey{}), leaseEntryBound(shard.LeasedKey{Lease: last + 1}))
	v.bounded = true
	p.next = leaseEntry{}
	for ok := v.it.SeekGE(lower); ok; ok = step() {
		x, err := parseLeaseEntry(v.it.Key())
		if err != nil {
			return err
		}
		if limit == 0 || len(p.entries) == leasePageEntriesMax || p.bytes >= leasePageBytesMax {
			p.next = x
			break
		}
		p.entries, p.bytes = append(p.entries, x), p.bytes+len(x.Key)
		limit--
	}
	return v.it.Error()
}

// LeaseOf returns the lease that the newest value of a user's key names, and the revision since which it does. The
// lease is 0 if there is none, or no value.
func (v *View) LeaseOf(key []byte) (shard.LeaseID, shard.Revision, error) {
	row, attached, _, err := v.row(key, shard.MaxRevision, true)
	return row.Lease, attached, err
}

// FindLeased returns a page of the wanted keys whose newest value names one of the leases q.IDs, which are in order.
// The page begins at q.From. next is where the next one begins; its Lease is 0 after the last. Any page may be empty.
// The caller owns the results.
//
// locate reports whether a key is wanted, and returns the sweeps of its shard. Keys that these have yet to delete are
// left out.
func (v *View) FindLeased(q *shard.LeaseRequest, locate func(key []byte) (sweeps []*shard.Part, wanted bool)) (
	keys []shard.LeasedKey, next shard.LeasedKey, err error) {
	var p leasePage
	for _, id := range q.IDs {
		if id < q.From.Lease {
			continue
		}
		next = shard.LeasedKey{Lease: id}
		if id == q.From.Lease {
			next = q.From
		}
		for missing := cmp.Or(q.KeysPerLease, math.MaxUint64); missing > 0 && next.Lease != 0; next = p.next.LeasedKey {
			first := len(p.entries)
			if err := v.readLeaseEntries(&p, leaseEntryBound(next), id, missing, v.it.NextPrefix); err != nil {
				return nil, next, err
			}
			if len(p.entries) == first && p.next.Lease != 0 { // the page is full
				return keys, p.next.LeasedKey, nil
			}
			for _, x := range p.entries[first:] {
				k := x.LeasedKey
				sweeps, wanted := locate(k.Key)
				if !wanted {
					continue
				}
				if k.Lease, k.Revision, err = v.LeaseOf(k.Key); err != nil {
					return nil, next, err
				}
				if k.Lease != id || isSwept(k, sweeps) {
					continue
				}
				if !q.WithRevisions {
					k.Revision = 0
				}
				keys = append(keys, k)
				missing--
			}
		}
	}
	return keys, shard.LeasedKey{}, nil
}

// isSwept reports whether one of some sweeps has yet to delete the value of a key.
func isSwept(k shard.LeasedKey, sweeps []*shard.Part) bool {
	return slices.ContainsFunc(sweeps, func(p *shard.Part) bool {
		return p.DeletesValue(k.Lease, k.Revision) && p.Blocks(&shard.Command{Kind: shard.KindGet, Key: k.Key})
	})
}

// LeaseEntriesAdded returns the number of entries that were committed to the lease index since the store was opened.
func (e *Engine) LeaseEntriesAdded() uint64 { return e.leases.added.Load() }

// LeaseSweep is the result of sweeping a page of the lease index.
type LeaseSweep struct {
	Valid   []shard.LeasedKey // in order
	Removed int
	Resume  []byte // where the next page begins; nil after the last
}

// SweepLeaseIndex removes the stale entries of one page of the lease index; resume is nil for the first page. It blocks
// on the disk. ErrReplaced means that a snapshot is being received or installed: try again later.
func (e *Engine) SweepLeaseIndex(resume []byte) (LeaseSweep, error) {
	x := &e.leases
	x.mu.Lock()
	importsEnded := x.importsEnded
	x.mu.Unlock()
	v, b := e.NewView(), e.NewBatch()
	defer b.Close()
	sweep, err := v.stageLeaseSweep(b, resume)
	if err = errors.Join(err, v.Close()); err != nil || b.Empty() {
		return sweep, err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.importsBegun != importsEnded {
		return LeaseSweep{}, ErrReplaced
	}
	return sweep, e.Commit(b)
}

func (v *View) stageLeaseSweep(b *Batch, resume []byte) (sweep LeaseSweep, err error) {
	if resume == nil {
		resume = leaseEntryBound(shard.LeasedKey{})
	}
	var p leasePage
	if err := v.readLeaseEntries(&p, resume, shard.MaxLeaseID, leasePageEntriesMax, v.it.Next); err != nil {
		return sweep, err
	}
	for _, x := range p.entries {
		row, _, err := v.RowWithoutValue(x.Key)
		switch {
		case err != nil:
			return sweep, err
		case row.Lease == x.Lease && row.Revision == x.revision&^importedBit:
			sweep.Valid = append(sweep.Valid, x.LeasedKey)
		default:
			b.delete(x.key())
			sweep.Removed++
		}
	}
	if p.next.Lease != 0 {
		sweep.Resume = p.next.key()
	}
	return sweep, nil
}
