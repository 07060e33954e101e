package repository

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/kiloraft/kiloraft/client"
)

// spanBytes is how many bytes of new keys end a span of Reader.Spans.
const spanBytes = 16 << 20

// ReadOptions say how a revision is read.
type ReadOptions struct {
	// TempDir gets a store with the last event of each key that has changed since the full backup. It is
	// encrypted with a key that stays in memory. "" is os.TempDir.
	TempDir string
	// Start and End restrict the Reader to the keys in [Start, End). An empty End means no end.
	Start, End []byte
	// Progress, if it is not nil, is told during Open how many bytes of events files are read.
	Progress func(done, total int64)
	// Warn, if it is not nil, is told of damage that other files make up for. Calls may overlap.
	Warn func(string)
}

func (o ReadOptions) warnf(format string, args ...any) {
	if o.Warn != nil {
		o.Warn(fmt.Sprintf(format, args...))
	}
}

// A Reader has the keys of one revision. It is safe for concurrent use, except for Close.
type Reader struct {
	plan   *Plan
	fold   *fold
	leases leaseCollector

	fallingBack sync.Mutex // older folds are built one at a time, to bound the memory
	whole       *Chain     // guarded by fallingBack
}

// Open reads the events from the full backup up to the plan's revision. It fails with ErrDamaged, ErrNewerFormat,
// ErrTempDir or an error of the location. The caller closes the Reader.
func (p *Plan) Open(ctx context.Context, o ReadOptions) (*Reader, error) {
	f, err := newFold(ctx, foldOptions{ReadOptions: o, chain: p.chain, base: p.bases[0], upTo: p.Revision, check: p.checkWitnessed})
	if err != nil {
		return nil, err
	}
	return &Reader{plan: p, fold: f, whole: p.chain}, nil
}

// Close removes the temporary store.
func (r *Reader) Close() error { return r.fold.store.Close() }

// Keys yields the keys in [start, end) in order, and ends after an error. An empty end means no end.
//
// It holds one range file at a time, of about 16 MiB. Keys and values stay valid, but one that is kept keeps that memory.
// It reads each range file whole, so many calls are cheap only at the borders of Spans.
func (r *Reader) Keys(ctx context.Context, start, end []byte) iter.Seq2[client.KeyValue, error] {
	return func(yield func(client.KeyValue, error) bool) {
		err := r.scan(ctx, start, end, func(e entry) error {
			if !yield(e.row, nil) {
				return errStop
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStop) {
			yield(client.KeyValue{}, err)
		}
	}
}

func (r *Reader) scan(ctx context.Context, start, end []byte, visit visitor) error {
	span, ok := Span{Start: start, End: end}.clip(r.fold.Start, r.fold.End)
	if !ok {
		return nil
	}
	collect := func(e entry) error {
		r.leases.add(e)
		return visit(e)
	}
	err := r.fold.scan(ctx, span.Start, span.End, collect, func(span Span, damage error) error {
		chain, bases, err := r.olderBases(ctx)
		if err != nil {
			return err
		}
		return r.scanOlder(ctx, chain, bases, span, damage, collect)
	})
	if err == nil {
		r.leases.markRead(span)
	}
	return err
}

// olderBases returns the full backups before the plan's, the newest first. A skimmed chain is listed whole for that, once.
func (r *Reader) olderBases(ctx context.Context) (*Chain, []FullBackup, error) {
	r.fallingBack.Lock()
	defer r.fallingBack.Unlock()
	if r.whole.isSkimmed {
		c := newChain(r.whole.repository, r.whole.ID)
		if err := c.listRest(ctx, ""); err != nil {
			return nil, nil, err
		}
		r.whole = c
	}
	isNotOlder := func(f FullBackup) bool { return f.name.compare(r.fold.base.name) >= 0 }
	return r.whole, slices.DeleteFunc(r.whole.basesOf(r.plan.Revision), isNotOlder), nil
}

// scanOlder visits the keys of a span whose range file is damaged. An older full backup and its events have the same.
func (r *Reader) scanOlder(ctx context.Context, c *Chain, bases []FullBackup, span Span, damage error, visit visitor) error {
	if len(bases) == 0 {
		return damage
	}
	o := r.fold.foldOptions
	o.chain, o.base, o.Start, o.End, o.Progress = c, bases[0], span.Start, span.End, nil
	r.fallingBack.Lock()
	older, err := newFold(ctx, o)
	r.fallingBack.Unlock()
	if err != nil {
		return fmt.Errorf("%w; the full backup before it does not help: %w", damage, err)
	}
	defer older.store.Close()
	o.warnf("%v; an older full backup and its events are used instead", damage)
	return older.scan(ctx, span.Start, span.End, visit, func(span Span, _ error) error {
		return r.scanOlder(ctx, c, bases[1:], span, damage, visit)
	})
}

// Spans divides the Reader's keys into spans of up to about 32 MiB, in order and without gaps. The sizes are estimates: those
// of the range files, plus the keys that were created since. They are the same for every Reader of a plan with the same options.
func (r *Reader) Spans(ctx context.Context) (spans []Span, err error) {
	for _, base := range r.fold.base.ranges {
		span, ok := base.clip(r.fold.Start, r.fold.End)
		if !ok {
			continue
		}
		parts, err := r.divide(ctx, span, base)
		if err != nil {
			return nil, err
		}
		n := int64(len(parts))
		for i := range parts {
			parts[i].Keys += (base.Keys + int64(i)) / n
			parts[i].Bytes += (base.Bytes + int64(i)) / n
		}
		spans = append(spans, parts...)
	}
	return spans, nil
}

// divide cuts a span by the keys that were created after its range file, and returns their sizes.
func (r *Reader) divide(ctx context.Context, span Span, base Range) ([]Span, error) {
	cursor, err := r.fold.store.Scan(span.Start, span.End)
	if err != nil {
		return nil, tempDirError(err)
	}
	defer cursor.Close()
	var parts []Span
	last := Span{Start: span.Start, End: span.End}
	for ctx.Err() == nil {
		e, err := nextEvent(cursor)
		if e.Key == nil || err != nil {
			return append(parts, last), err
		}
		if e.CreateRevision <= base.Revision {
			continue
		}
		if last.Bytes >= spanBytes {
			last.End = bytes.Clone(e.Key)
			parts, last = append(parts, last), Span{Start: last.End, End: span.End}
		}
		last.Keys++
		last.Bytes += int64(len(e.Key) + len(e.Value))
	}
	return nil, ctx.Err()
}
