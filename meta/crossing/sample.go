package crossing

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// sampleSize is the number of writes in a Sample. With IsSampled they stand for the last 1,024.
	sampleSize = 128
	// keyBytesMax bounds a Sample at about 70 KiB. Keys that differ only after so many bytes count as one key.
	keyBytesMax = 256
)

// IsSampled reports whether the write with a serial number belongs in the Sample. One in eight does. The choice follows
// the golden ratio, because every eighth write of a periodic load could always be of the same kind.
func IsSampled(serial uint64) bool { return (serial*0x9e3779b97f4a7c15)>>61 == 0 }

// Extent is the lowest and the highest key that a transaction may write. It is zero for a write of one key. Keys that
// are only read do not count, because their shards get no log entry.
type Extent struct{ first, last []byte }

// ExtentOf returns the extent of a write, which shares memory with it. The deletes of a lease's keys and large deletes
// do not count as transactions, because they say nothing about how an application lays out its keys. Of a transaction
// that another shard coordinates, only the anchor and the keys in this shard are known.
func ExtentOf(c *shard.Command) (e Extent) {
	if c.Kind != shard.KindBatch && c.Kind != shard.KindPrepare {
		return Extent{}
	}
	if c.Kind == shard.KindPrepare {
		e.include(c.Transaction.Anchor, nil)
	}
	for _, ops := range [...][]shard.BatchOp{c.Then, c.Else} {
		for i := range ops {
			if ops[i].Kind == shard.KindDeleteLeased || ops[i].Kind == shard.KindDeleteAll {
				return Extent{}
			}
			if ops[i].IsWrite() {
				e.include(ops[i].Key, ops[i].End)
			}
		}
	}
	e.first, e.last = shorten(e.first), shorten(e.last)
	if bytes.Equal(e.first, e.last) {
		return Extent{}
	}
	return e
}

// include widens the extent by a key, or by a range if end is set. The exclusive end stands for the range's last key.
func (e *Extent) include(key, end []byte) {
	if len(e.first) == 0 || bytes.Compare(key, e.first) < 0 {
		e.first = key
	}
	e.last = shard.MaxKey(e.last, shard.MaxKey(key, end))
}

func shorten(key []byte) []byte { return key[:min(len(key), keyBytesMax)] }

// IsTransaction reports whether several keys may be written.
func (e Extent) IsTransaction() bool { return len(e.first) > 0 }

// Sample has the extents of a shard's last sampled writes. Until it is full, the missing ones count as writes of single
// keys, so a few transactions decide nothing. It is not safe for concurrent use.
type Sample struct {
	extents [sampleSize]Extent
	next    int
}

// Add copies an extent over the oldest one.
func (s *Sample) Add(e Extent) {
	oldest := &s.extents[s.next]
	oldest.first, oldest.last = append(oldest.first[:0], e.first...), append(oldest.last[:0], e.last...)
	s.next = (s.next + 1) % sampleSize
}

// Crossing returns the fraction of the writes that cross a key.
func (s *Sample) Crossing(key []byte) float64 {
	return s.fraction(func(e Extent) bool { return bytes.Compare(e.first, key) < 0 && bytes.Compare(key, e.last) <= 0 })
}

// Transactions returns the fraction of the writes that have several keys.
func (s *Sample) Transactions() float64 { return s.fraction(Extent.IsTransaction) }

func (s *Sample) fraction(counts func(Extent) bool) float64 {
	n := 0
	for _, e := range &s.extents {
		if counts(e) {
			n++
		}
	}
	return float64(n) / sampleSize
}
