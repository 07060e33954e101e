package localvalues

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"iter"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Position is an entry in the log of a shard.
type Position struct {
	Shard       shard.ID
	Index, Term uint64
}

// Leader is the source of a feed whose values may be omitted.
type Leader interface {
	// Omits adds the revision of a response's first event to the replica's Hold. It returns a position that covers all
	// events that were published, and does not block.
	Omits(first shard.Revision) Position
}

// omission precedes events whose values are empty because the leader has omitted them.
type omission struct {
	applied  Position // covers the events
	bytes    uint64   // of the values
	checksum uint32
}

// omissionPrefix begins an omission. No event begins with it, because it would be the length of an empty key.
const omissionPrefix byte = 0

// BytesPerEventMin is the mean size of an event's values from which they are omitted. The replica has to apply the event
// at once and look its values up. For smaller ones, that adds more than a tenth to the CPU time of a write.
const BytesPerEventMin = 1536

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// valuesOf returns an event and, if a watch with the flags gets it, its previous one. Deletes have no value.
func valuesOf(e *shard.Event, flags shard.WatchFlags) iter.Seq[*shard.Event] {
	return func(yield func(*shard.Event) bool) {
		if (e.Deleted() || yield(e)) && e.Previous != nil && flags&shard.WatchPrevious != 0 {
			yield(e.Previous)
		}
	}
}

func (o *omission) add(value []byte) {
	o.bytes += uint64(len(value))
	o.checksum = crc32.Update(o.checksum, castagnoli, value)
}

// IsWorthOmitting reports whether a watch with the given flags gets at least bytesMin of values per event.
func IsWorthOmitting(events []*shard.Event, flags shard.WatchFlags, bytesMin int) bool {
	bytes := 0
	for _, e := range events {
		for put := range valuesOf(e, flags) {
			bytes += len(put.Value)
		}
	}
	return bytes > 0 && bytes >= len(events)*bytesMin
}

// Omit is shard.AppendEvent for all events of a response, without their values. The leader has applied them.
func Omit(b []byte, applied Position, events []*shard.Event, flags shard.WatchFlags) []byte {
	o := omission{applied: applied}
	for _, e := range events {
		for put := range valuesOf(e, flags) {
			o.add(put.Value)
		}
	}
	b = codec.AppendUvarints(append(b, omissionPrefix), uint64(applied.Shard), applied.Index, applied.Term, o.bytes)
	b = binary.BigEndian.AppendUint32(b, o.checksum)
	for _, e := range events {
		bare := shard.Event{EventPosition: e.EventPosition, KeyMeta: e.KeyMeta}
		if p := e.Previous; p != nil {
			bare.Previous = &shard.Event{EventPosition: p.EventPosition, KeyMeta: p.KeyMeta}
		}
		b = shard.AppendEvent(b, &bare, flags)
	}
	return b
}

func isOmitted(b []byte) bool { return len(b) > 0 && b[0] == omissionPrefix }

// omittedEvents are the decoded events of a response that Omit has encoded.
type omittedEvents struct {
	omission
	events       []shard.Event // at least one
	encodedBytes int
}

func decodeOmitted(b []byte) (*omittedEvents, error) {
	r := codec.NewReader(b)
	r.Format(omissionPrefix)
	applied := Position{Shard: shard.ID(r.Uvarint()), Index: r.Uvarint(), Term: r.Uvarint()}
	o := &omittedEvents{omission: omission{applied: applied, bytes: r.Uvarint()}, encodedBytes: len(b)}
	checksum := r.Take(4)
	if r.Len() == 0 || o.bytes > shard.FrameBytesMax {
		r.Fail("omitted values of %d bytes, with %d bytes of events", o.bytes, r.Len())
	}
	if r.Err() != nil {
		return nil, r.Err()
	}
	o.checksum = binary.BigEndian.Uint32(checksum)
	var err error
	if o.events, err = shard.DecodeEvents(nil, r.Rest()); err != nil {
		return nil, err
	}
	return o, nil
}

var errValuesDiffer = errors.New("the replica does not have the leader's values")

// fill returns the encoding that the events would have had with their values.
func (o *omittedEvents) fill(v *storage.View) ([]byte, error) {
	var read omission
	var kept []byte // an event's value, while the view reads the previous one
	b := make([]byte, 0, int(o.bytes)+o.encodedBytes+len(o.events)*2*binary.MaxVarintLen32)
	for i := range o.events {
		e := &o.events[i]
		for put := range valuesOf(e, shard.WatchPrevious) {
			_, value, revision, _, err := v.VersionAt(put.Key, put.Revision)
			if err != nil {
				return nil, err
			}
			read.add(value)
			if revision != put.Revision || read.bytes > o.bytes {
				return nil, errValuesDiffer
			}
			put.Value = value
			if put == e && e.Previous != nil {
				kept = append(kept[:0], value...)
				put.Value = kept
			}
		}
		b = shard.AppendEvent(b, e, shard.WatchPrevious)
	}
	if read.bytes != o.bytes || read.checksum != o.checksum {
		return nil, errValuesDiffer
	}
	return b, nil
}
