package bulkload

import (
	"bytes"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	readersMax  = 3  // spans that are read at the same time
	requestsMax = 12 // that are being filled or under way; more than readersMax
	// rowOverhead bounds the bytes of an encoded row beside its key and value.
	rowOverhead = 48

	// recordInterval is how often the mark is recorded. A load that is killed repeats the writes of that time.
	recordInterval = time.Second
	// lastRecordTimeout bounds the attempt to record the mark of a load that fails or is interrupted.
	lastRecordTimeout = 2 * time.Second
)

// keyWriter is one run of the phase WritingKeys.
type keyWriter struct {
	*loader
	ledger  *ledger
	buffers chan shard.RestoreRows // those that are free; a reader waits for one
	tasks   *errgroup.Group        // readers and requests
	earlier int64                  // bytes below the mark at the start
}

// writeKeys writes the keys from the mark on.
func (l *loader) writeKeys(ctx context.Context) error {
	spans := spansFrom(l.source.Spans, l.mark.next)
	tasks, working := errgroup.WithContext(ctx)
	w := &keyWriter{loader: l, ledger: newLedger(l.mark, len(spans)), buffers: make(chan shard.RestoreRows, requestsMax), tasks: tasks, earlier: l.mark.bytes}
	for range requestsMax {
		w.buffers <- nil
	}
	w.report(l.mark.amount)
	queue := make(chan int, len(spans))
	for i := range spans {
		queue <- i
	}
	close(queue)
	for range readersMax {
		tasks.Go(func() error {
			for i := range queue {
				if err := w.readSpan(working, i, spans[i]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return w.recordUntilDone(ctx)
}

// spansFrom returns the spans, or the rests of them, that have the keys from a key on.
func spansFrom(spans []Span, key []byte) (rest []Span) {
	for _, s := range spans {
		if len(s.End) > 0 && bytes.Compare(s.End, key) <= 0 {
			continue
		}
		if bytes.Compare(s.Start, key) < 0 {
			s.Start = key
		}
		rest = append(rest, s)
	}
	return rest
}

// readSpan reads a span and starts its requests.
func (w *keyWriter) readSpan(ctx context.Context, index int, span Span) error {
	rows, err := w.takeBuffer(ctx)
	if err != nil {
		return err
	}
	var filled amount
	for kv, err := range w.source.Keys(ctx, span.Start, span.End) {
		if err != nil {
			return err
		}
		size := len(kv.Key) + len(kv.Value)
		if len(rows) > 0 && len(rows)+size+rowOverhead > w.requestBytes {
			w.start(ctx, index, rows, &chunk{amount: filled, next: bytes.Clone(kv.Key)})
			if rows, err = w.takeBuffer(ctx); err != nil {
				return err
			}
			filled = amount{}
		}
		// In a cluster that began with store format 1, the first write has the initial revision. Shards take no such row.
		rows = rows.Append(kv.Key, kv.Value, max(kv.Revision, shard.InitialRevision+1), kv.KeyMeta)
		filled.add(amount{keys: 1, bytes: int64(size)})
	}
	w.start(ctx, index, rows, &chunk{amount: filled, next: span.End, endsSpan: true})
	return nil
}

func (w *keyWriter) takeBuffer(ctx context.Context) (shard.RestoreRows, error) {
	select {
	case rows := <-w.buffers:
		if rows == nil {
			rows = make(shard.RestoreRows, 0, w.requestBytes)
		}
		return rows[:0], context.Cause(ctx)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// start sends rows in the background, and frees their buffer afterwards.
func (w *keyWriter) start(ctx context.Context, span int, rows shard.RestoreRows, c *chunk) {
	w.ledger.add(span, c)
	w.tasks.Go(func() error {
		if len(rows) > 0 {
			if err := w.target.Repeat(ctx, func(context.Context) error { return w.send(ctx, rows) }); err != nil {
				return err
			}
		}
		w.ledger.acknowledge(c, w.report)
		w.buffers <- rows
		return nil
	})
}

// send makes one attempt to write rows. It returns when the router has let go of them. The timeout is for each shard, because the
// rows may lie in thousands.
func (w *keyWriter) send(ctx context.Context, rows shard.RestoreRows) error {
	outcome := make(chan error, 1)
	cancel := w.target.Client.Router().Restore(w.id, rows, w.target.attemptTimeout(), func(err error) { outcome <- err })
	defer context.AfterFunc(ctx, cancel)()
	return <-outcome
}

func (w *keyWriter) report(written amount) {
	w.options.Progress(Progress{Phase: WritingKeys, Done: written.bytes, Total: max(written.bytes, w.bytesTotal), Earlier: w.earlier})
}

// recordUntilDone records the mark until all tasks have ended, and returns their error. Failures to record are left out: they
// cost only repeated writes, and whatever causes them also stops the requests or the next phase.
func (w *keyWriter) recordUntilDone(ctx context.Context) error {
	done := make(chan error, 1)
	go func() { done <- w.tasks.Wait() }()
	record := func(ctx context.Context, timeout time.Duration) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		w.mark, _ = w.ledger.state()
		_, _ = w.record(ctx)
	}
	for {
		select {
		case <-time.After(recordInterval):
			record(ctx, w.target.attemptTimeout())
		case err := <-done:
			if err != nil {
				record(context.WithoutCancel(ctx), lastRecordTimeout)
				return err
			}
			// No key stands for the end. The next phase in the record says that all are written.
			m, written := w.ledger.state()
			w.mark = mark{next: m.next, amount: written}
			return nil
		}
	}
}
