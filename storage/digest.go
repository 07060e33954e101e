package storage

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// DigestOptions define what a Digest covers.
type DigestOptions struct {
	Span shard.Span
	// UpTo is the newest revision that counts. The snapshot may hold newer ones.
	UpTo shard.Revision
	// GCThreshold is a GC threshold of the shard. Only one version of a key at or below
	// it counts: the newest one that is not a marker, unless it is a tombstone. Replicas
	// collect the others at different times.
	//
	// It must not be below the threshold by which garbage was collected before the snapshot
	// was opened.
	GCThreshold shard.Revision
	// Live, if not nil, is called for each key whose newest version has a value, whatever UpTo is. It must not keep key.
	Live func(key []byte)
}

// Digest is a checksum of the content of a span. It is the same on all replicas that have
// applied the same entries. All unversioned keys count.
//
// It is computed in parts. Between them it holds nothing open except for the snapshot,
// which its user closes. Not safe for concurrent use.
type Digest struct {
	snapshot *Snapshot
	options  DigestOptions
	hash     hash.Hash
	next     []byte // the key in the engine at which the next part begins
	done     bool

	key     []byte // the current key
	decided bool   // the newest version of key at or below the GC threshold was read
	buffer  []byte

	// Versions and Bytes count what the digest covers.
	Versions, Bytes uint64
}

// NewDigest returns a digest of a part of the snapshot.
func (s *Snapshot) NewDigest(o DigestOptions) *Digest {
	lower, _ := spanBounds(o.Span)
	return &Digest{snapshot: s, options: o, hash: sha256.New(), next: lower}
}

// Part reads about bytesMax further bytes. It returns the number of bytes that it has read,
// and whether the end was reached. Errors that wrap shard.ErrMalformed are corruption.
// After ErrReplaced there is nothing to compare any more.
func (d *Digest) Part(bytesMax int) (read int, done bool, err error) {
	if d.done {
		return 0, true, nil
	}
	_, upper := spanBounds(d.options.Span)
	it, err := d.snapshot.iterator(keyBounds{d.next, upper})
	if err != nil {
		return 0, false, err
	}
	ok := it.First()
	for ; ok && read < bytesMax; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err == nil {
			read += len(it.Key()) + len(value)
			err = d.add(it.Key(), value)
		}
		if err != nil {
			_ = it.Close()
			return read, false, err
		}
	}
	if ok {
		d.next = bytes.Clone(it.Key())
	}
	d.done = !ok
	if err := it.Error(); err != nil {
		_ = it.Close()
		return read, false, err
	}
	return read, d.done, it.Close()
}

// add adds the next record. Records are in the order of the engine, so a key's newest
// version is first.
func (d *Digest) add(stored, value []byte) error {
	key, rev, err := parseDataKey(stored)
	if err != nil {
		return err
	}
	if rev > 0 {
		counts, err := d.counts(key, rev, value)
		if err != nil || !counts {
			return err
		}
	}
	d.Versions++
	d.Bytes += uint64(len(key) + len(value))
	d.buffer = codec.AppendBytes(d.buffer[:0], key)
	d.buffer = binary.AppendUvarint(d.buffer, uint64(rev))
	d.buffer = binary.AppendUvarint(d.buffer, uint64(len(value)))
	d.hash.Write(d.buffer)
	d.hash.Write(value)
	return nil
}

func (d *Digest) counts(key []byte, rev shard.Revision, value []byte) (bool, error) {
	if !bytes.Equal(key, d.key) || d.key == nil {
		d.key = append(d.key[:0], key...)
		d.decided = false
		if live := d.options.Live; live != nil {
			h, _, err := decodeVersion(value)
			if err != nil {
				return false, err
			}
			if !h.Tombstone {
				live(key)
			}
		}
	}
	switch {
	case rev > d.options.UpTo || isDeposit(value):
		return false, nil
	case rev > d.options.GCThreshold:
		return true, nil
	case d.decided:
		return false, nil
	}
	h, _, err := decodeVersion(value)
	if err != nil || h.Marker {
		return false, err
	}
	d.decided = true
	return !h.Tombstone, nil
}

// Sum returns the digest of all parts and of data that the caller adds.
func (d *Digest) Sum(also []byte) []byte {
	d.hash.Write(also)
	return d.hash.Sum(nil)
}
