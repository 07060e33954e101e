package shard

import (
	"time"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// KindReserve asks the leader of Key's shard to hold up younger writes of Key, or of [Start, End) if the command has
// that range, which then contains Key. It has the Age of its transaction, and a Reservation. The result is Found if the
// keys are reserved, and all earlier writes of them have their revisions. With Cancel the command ends what the shard
// has of that Reservation instead. It never enters a log.
const KindReserve Kind = 48

// ReservationID names the keys that one attempt of a transaction has reserved. Its client draws it at random.
type ReservationID uint64

// ReservationTimeMax is how long a reservation lasts at most. It leaves a write that has waited for one the time to be
// answered within a second.
const ReservationTimeMax = 800 * time.Millisecond

// ReservedKeys returns the keys of a KindReserve.
func (c *Command) ReservedKeys() KeyRange {
	if len(c.End) == 0 {
		return KeyRange{Start: c.Key}
	}
	return KeyRange{Start: c.Start, End: c.End}
}

func appendReserve(b []byte, c *Command) []byte {
	b = codec.AppendUvarints(b, uint64(c.Age), uint64(c.Reservation))
	return append(codec.AppendBytes(codec.AppendBytes(b, c.Start), c.End), c.Key...)
}

func (r *reader) reserve(c *Command) {
	c.Age, c.Reservation = r.revision(), ReservationID(r.Uvarint())
	c.Start, c.End, c.Key = r.Bytes(), r.Bytes(), r.Rest()
}

func (c *Command) checkReserve() error {
	if c.Age == 0 || c.Age > MaxRevision {
		return &InvalidError{Field: "reservation", Reason: "has an age that is no revision"}
	}
	if len(c.Start)+len(c.End) > 0 {
		if err := checkRange(c.Start, c.End); err != nil {
			return err
		}
		if !(Span{Start: c.Start, End: c.End}).Contains(c.Key) {
			return &InvalidError{Field: "reservation", Reason: "has a key outside its range"}
		}
	}
	return checkBatchKey(c.Key, nil)
}
