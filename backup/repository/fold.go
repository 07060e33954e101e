package repository

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository/internal/scratch"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A fold is a full backup, and a temporary store with the last event of each key that its range file does not
// reflect. Merging the two gives the keys at a later revision.
type fold struct {
	foldOptions
	store  *scratch.Store
	leased []bool // for each range: one of its keys or events has a lease
	head   []byte // reused by apply
}

type foldOptions struct {
	ReadOptions
	chain *Chain
	base  FullBackup
	upTo  shard.Revision
	// upToFor, if it is not nil, lowers upTo for some keys.
	upToFor func(key []byte) shard.Revision
	// check is given each events file. An error ends the fold.
	check func(eventsFile) error
}

// An entry is a key of a fold. It has the lease as the key's file knew it.
type entry struct {
	row
	lease Lease
}

func newFold(ctx context.Context, o foldOptions) (*fold, error) {
	store, err := scratch.Create(o.TempDir)
	if err != nil {
		return nil, tempDirError(err)
	}
	f := &fold{foldOptions: o, store: store}
	for _, r := range o.base.ranges {
		f.leased = append(f.leased, r.leased)
	}
	if err = f.applyEvents(ctx); err == nil {
		err = tempDirError(store.Flush())
	}
	if err != nil {
		_ = store.Close()
		return nil, err
	}
	return f, nil
}

func tempDirError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrTempDir, err)
}

// applyEvents applies the events in order. If a file is damaged, it goes on with those of another writer, if they have the same events.
func (f *fold) applyEvents(ctx context.Context) error {
	s, _ := f.chain.stretchAt(f.base.Start)
	var damaged []eventsName
	var damage error
	var done int64
	for position := f.base.Start; position < f.upTo; {
		files, ok := s.cover(position, f.upTo, damaged)
		if !ok && position >= f.base.End {
			return fmt.Errorf("%w; the events are whole up to revision %d", damage, position)
		}
		if !ok {
			return damage
		}
		if damage != nil {
			f.warnf("%v; another file has the same events", damage)
		}
		total := done
		for _, file := range files {
			total += file.size
		}
		for file := range f.chain.prefetch(ctx, listedEvents(files)) {
			name := file.name.(eventsName)
			events, err := openFetched(f.chain, file, decodeEvents)
			if err == nil {
				if err := f.check(events); err != nil {
					return err
				}
				err = f.applyFile(ctx, events, position)
			}
			if isUnreadable(err) {
				damaged, damage = append(damaged, name), err
				break
			}
			if err != nil {
				return err
			}
			position, done = name.upTo, done+file.size
			if f.Progress != nil {
				f.Progress(done, total)
			}
		}
	}
	return nil
}

// applyFile applies the events of a file that are above a revision.
func (f *fold) applyFile(ctx context.Context, events eventsFile, after shard.Revision) error {
	for _, name := range events.overflow {
		if name.upTo <= after {
			continue
		}
		overflow, err := readFile(ctx, f.chain.repository, fullName(f.chain.ID, name), decodeOverflow)
		if err == nil {
			err = f.apply(overflow, after)
		}
		if err != nil {
			return err
		}
	}
	return f.apply(events.batch, after)
}

func (f *fold) apply(b batch, after shard.Revision) error {
	span := Span{Start: f.Start, End: f.End}
	for event := range b.rows() {
		if event.Revision <= after || event.Revision > f.upTo || !span.contains(event.Key) {
			continue
		}
		i := f.base.ranges.find(event.Key)
		if event.Revision <= f.base.ranges[i].Revision || f.upToFor != nil && event.Revision > f.upToFor(event.Key) {
			continue
		}
		var lease Lease
		if event.Lease != 0 {
			f.leased[i] = true
			lease = b.leases.find(event.Lease)
		}
		f.head = appendRowHead(codec.AppendBytes(binary.AppendUvarint(f.head[:0], uint64(lease.TTL)), lease.Owner), event)
		if err := f.store.Set(event.Key, f.head, event.Value); err != nil {
			return tempDirError(err)
		}
	}
	return nil
}

// nextEvent returns the next entry of the store, or one without a key at the end. It is valid until the next call.
func nextEvent(c *scratch.Cursor) (entry, error) {
	key, value, err := c.Next()
	if key == nil || err != nil {
		return entry{}, tempDirError(err)
	}
	r := codec.NewReader(value)
	e := entry{lease: Lease{TTL: time.Duration(r.Uvarint()), Owner: string(r.Bytes())}}
	e.row = readRowAfterKey(&r, key)
	e.lease.ID = e.Lease
	return e, tempDirError(r.Done())
}

func (f *fold) readRange(ctx context.Context, r Range) (batch, error) {
	return readFile(ctx, f.chain.repository, fullName(f.chain.ID, rangeName{f.base.Start, r.id}), decodeRange)
}
