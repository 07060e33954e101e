package restore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/internal/spool"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

// creations sorts entries by their create revision in the backup, in a temporary file. Locks, elections and queues
// order their keys that way. So absent keys wait here, and are then written one batch after the other. An interrupted
// restore has created the oldest, and goes on with the next.
//
// It is not safe for concurrent use. The caller closes it.
type creations struct {
	dir   string
	spool *spool.Spool // nil while there is no entry
	keys  int64
}

func (c *creations) close() {
	if c.spool != nil {
		c.spool.Close()
	}
}

// add copies an entry. The entries of one group stay together.
func (c *creations) add(group []byte, e entry) (err error) {
	if c.spool == nil {
		c.spool, err = spool.New(c.dir, nil)
	}
	if err == nil {
		order := binary.BigEndian.AppendUint64(codec.AppendBytes(nil, group), uint64(e.created))
		head := codec.AppendUvarints(nil, uint64(e.created), uint64(e.revision), uint64(e.lease))
		err = c.spool.Add(order, append(codec.AppendBytes(head, e.key), e.value...))
	}
	if err != nil {
		return fmt.Errorf("sort the missing keys: %w; set --temp-dir to a directory with enough space", err)
	}
	c.keys++
	return nil
}

// each passes the entries to visit, which may keep them.
func (c *creations) each(visit func(entry) error) error {
	if c.spool == nil {
		return nil
	}
	return c.spool.Visit(func(record *spool.Record) error {
		data, err := record.Data()
		if err != nil {
			return err
		}
		r := codec.NewReader(bytes.Clone(data))
		return visit(entry{created: client.Revision(r.Uvarint()), revision: client.Revision(r.Uvarint()),
			lease: client.LeaseID(r.Uvarint()), key: r.Bytes(), value: r.Rest(), compared: true})
	})
}

// Batches that create keys cannot overlap in time. So with bulkload.OrderInBatch each is about as large as all the
// batches that are under way in the rest of a restore.
const (
	orderedKeysMax  = batchesMax * batchKeysMax
	orderedBytesMax = 4 * batchBytesMax
)

// eachBatch passes the entries to write, in batches for putsInOrder.
func (c *creations) eachBatch(order bulkload.Order, write func([]entry) error) error {
	keysMax, bytesMax := batchKeysMax, batchBytesMax
	if order == bulkload.OrderInBatch {
		keysMax, bytesMax = orderedKeysMax, orderedBytesMax
	}
	var batch []entry
	var created []client.KeyMeta
	var size int
	err := c.each(func(e entry) error {
		full := len(batch) == keysMax || size+len(e.key)+len(e.value) > bytesMax
		next := client.KeyMeta{CreateRevision: e.created, Lease: e.lease}
		if len(batch) > 0 && (full || order.NeedsNextBatch(created, next, lockOf(e) != nil)) {
			if err := write(batch); err != nil {
				return err
			}
			batch, created, size = nil, nil, 0
		}
		batch, created, size = append(batch, e), append(created, next), size+len(e.key)+len(e.value)
		return nil
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return write(batch)
}

// putsInOrder returns the puts of entries, which it may sort. If they create their keys, it keeps their order.
func putsInOrder(entries []entry, order bulkload.Order) []client.BatchOp {
	slices.SortStableFunc(entries, byCreation)
	puts := make([]client.BatchOp, len(entries))
	for i, e := range entries {
		puts[i] = e.put()
		puts[i].NextRevision = order == bulkload.OrderInBatch && i > 0 && e.revision == 0 && e.created != entries[i-1].created
	}
	return puts
}

func byCreation(a, b entry) int { return cmp.Compare(a.created, b.created) }
