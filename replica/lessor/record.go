package lessor

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// The records in the system keyspace are
//
//	"lease/" id(8)     format(1) flags(1) ttl clock session sequence [owner]
//
// with unsigned varints, times in nanoseconds, and a length before the owner. The record with ID 0 has only the lease clock.
const (
	recordPrefix = string(shard.SystemKeyspace) + "lease/"
	recordFormat = 1

	flagRenewed      = 1 << 0
	flagEnding       = 1 << 1
	flagCheckpointed = 1 << 2
	flagOwned        = 1 << 3

	clockID shard.LeaseID = 0
)

type record struct {
	id      shard.LeaseID
	ttl     time.Duration
	clock   time.Duration // the lease clock at the grant, or at the last keep-alive before a checkpoint
	op      shard.OpID    // of the grant
	owner   string        // the user who granted it; "": none
	renewed bool          // a keep-alive may have been answered after clock and grantCover
	ending  bool
	// checkpointed tells the next leader that the lease was kept alive, which decides its class in the overdueQueue.
	checkpointed bool
}

func recordKey(id shard.LeaseID) []byte {
	return binary.BigEndian.AppendUint64([]byte(recordPrefix), uint64(id))
}

// put returns the command that writes the record.
func (r *record) put() *shard.Command {
	var flags byte
	if r.renewed {
		flags |= flagRenewed
	}
	if r.ending {
		flags |= flagEnding
	}
	if r.checkpointed {
		flags |= flagCheckpointed
	}
	if r.owner != "" {
		flags |= flagOwned
	}
	value := codec.AppendUvarints([]byte{recordFormat, flags}, uint64(r.ttl), uint64(r.clock), uint64(r.op.Session), r.op.Sequence)
	if r.owner != "" {
		value = codec.AppendBytes(value, r.owner)
	}
	return &shard.Command{Kind: shard.KindPut, Key: recordKey(r.id), Value: value}
}

func decodeRecord(key, value []byte) (record, error) {
	r := codec.NewReader(value)
	r.Format(recordFormat)
	flags, ttl, clock := r.Byte(), r.Uvarint(), r.Uvarint()
	op := shard.OpID{Session: shard.Session(r.Uvarint()), Sequence: r.Uvarint()}
	var owner string
	if flags&flagOwned != 0 {
		if owner = string(r.Bytes()); owner == "" {
			r.Fail("an empty owner")
		}
	}
	if len(key) != len(recordPrefix)+8 || flags&^(flagRenewed|flagEnding|flagCheckpointed|flagOwned) != 0 || ttl > uint64(shard.LeaseTTLMax) || clock > math.MaxInt64 {
		r.Fail("key of %d bytes, flags %#x, TTL %d, clock %d", len(key), flags, ttl, clock)
	}
	if err := r.Done(); err != nil {
		return record{}, fmt.Errorf("record %s: %w", shard.FormatKey(key), err)
	}
	return record{id: shard.LeaseID(binary.BigEndian.Uint64(key[len(recordPrefix):])), ttl: time.Duration(ttl), clock: time.Duration(clock), op: op,
		owner: owner, renewed: flags&flagRenewed != 0, ending: flags&flagEnding != 0, checkpointed: flags&flagCheckpointed != 0}, nil
}

// readRecords reads a page of records, from an ID on. next is the first ID of the next page, or 0.
func (t *term) readRecords(first shard.LeaseID, done func(page []record, next shard.LeaseID, err error)) {
	t.meta.Execute(t.number, new(ScanGrants(first, shard.MaxLeaseID)), func(res shard.Result, err error) {
		var page []record
		var next shard.LeaseID
		if err == nil {
			page, next, err = decodePage(res)
		}
		t.submit(func() { done(page, next, err) })
	})
}

func decodePage(res shard.Result) (page []record, next shard.LeaseID, err error) {
	page = make([]record, len(res.Rows))
	for i := range page {
		if page[i], err = decodeRecord(res.Rows[i].Key, res.Rows[i].Value); err != nil {
			return nil, 0, err
		}
	}
	if n := len(page); res.Resume != nil && n > 0 && page[n-1].id < shard.MaxLeaseID {
		next = page[n-1].id + 1
	}
	return page, next, nil
}

// write repeats a put or delete of a record until it is applied, or the term ends. An attempt whose outcome is
// undetermined precedes the next one in the log, so it cannot undo a later write.
func (t *term) write(c *shard.Command, applied func()) {
	t.meta.Execute(t.number, c, func(_ shard.Result, err error) {
		t.submit(func() {
			if err != nil {
				t.after(tickInterval, func() { t.write(c, applied) })
				return
			}
			applied()
		})
	})
}
