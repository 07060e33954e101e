package admin

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// Requests that one call of Usage has under way.
const (
	usageOutlinesMax = 64
	usageWalksMax    = 8
)

// usageReader sends the requests of one call of Usage or PlanSplit.
// They read at one revision, so splits, merges and moves change nothing.
type usageReader struct {
	router   Router
	query    usage.Query
	deadline time.Time
	revision shard.Revision
}

// timeout ends a request before the call, so that the caller learns what it has waited for. 0 would be the router's default.
func (r *usageReader) timeout() time.Duration { return max(time.Until(r.deadline), time.Millisecond) }

func (r *usageReader) do(ctx context.Context, c shard.Command) (shard.Result, error) {
	var cancel func()
	res, err := await.Result(ctx, func(done func(shard.Result, error)) { cancel = r.router.Do(c, r.timeout(), done) })
	if ctx.Err() != nil {
		cancel()
	}
	return res, err
}

func (r *usageReader) chooseRevision(ctx context.Context) error {
	res, err := r.do(ctx, shard.Command{Kind: shard.KindAllocate})
	r.revision = max(res.Revision, shard.InitialRevision)
	return err
}

func (r *usageReader) read(ctx context.Context, span shard.Span, q usage.Request) (shard.Result, error) {
	q.Query = r.query
	return r.do(ctx, shard.Command{Kind: shard.KindUsage, Start: span.Start, End: span.End, Revision: r.revision,
		Value: usage.AppendRequest(nil, q)})
}

// readPage adds the first page of a span to a tree. resume is the start of the next one, or nil.
func (r *usageReader) readPage(ctx context.Context, span shard.Span, read usage.Read, t *usage.Tree) (resume []byte, err error) {
	res, err := r.read(ctx, span, usage.Request{Read: read})
	if err != nil {
		return nil, err
	}
	page, err := usage.DecodePage(res.Value, r.query)
	if err == nil {
		t.Append(page)
	}
	return res.Resume, err
}

// walkPieces sets Walked in the pieces, in about their order. After an error some have it.
func (r *usageReader) walkPieces(ctx context.Context, pieces []*usage.Piece, read usage.Read) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(usageWalksMax)
	for _, p := range pieces {
		if ctx.Err() != nil {
			break
		}
		group.Go(func() (err error) {
			t := usage.NewTree(r.query)
			for rest := p.Span; rest.Start != nil; {
				if rest.Start, err = r.readPage(ctx, rest, read, t); err != nil {
					return err
				}
			}
			p.Walked = t.Page()
			return nil
		})
	}
	return group.Wait()
}

// readOutline adds the pieces of a span to an estimate. Many shards are asked at the same time.
func (r *usageReader) readOutline(ctx context.Context, whole shard.Span, e *usage.Estimate) error {
	spans, err := await.Result(ctx, func(done func([]shard.Span, error)) {
		r.router.Locate([]shard.KeyRange{{Start: whole.Start, End: whole.End}}, r.timeout(), done)
	})
	if err != nil {
		return err
	}
	// The shards may be out of date. They only divide the work: each span begins where the one before has ended.
	start, spans := whole.Start, slices.Clone(spans)
	for i, s := range spans {
		spans[i] = shard.Span{Start: start, End: shard.MinKey(s.End, whole.End)}
		start = spans[i].End
	}
	for chunk := range slices.Chunk(spans, usageOutlinesMax) {
		outlines, err := r.readPieces(ctx, chunk, usage.Request{Read: usage.ReadOutline}, usageOutlinesMax)
		if err != nil {
			return err
		}
		for _, p := range slices.Concat(outlines...) {
			e.Add(p)
		}
	}
	return nil
}

// readPieces returns the pieces of each span. It reads atOnce spans at the same time.
func (r *usageReader) readPieces(
	ctx context.Context, spans []shard.Span, q usage.Request, atOnce int,
) ([][]usage.Piece, error) {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(atOnce)
	pieces := make([][]usage.Piece, len(spans))
	for i, span := range spans {
		group.Go(func() (err error) {
			if err = ctx.Err(); err == nil {
				pieces[i], err = r.piecesOf(ctx, span, q)
			}
			return err
		})
	}
	return pieces, group.Wait()
}

func (r *usageReader) piecesOf(ctx context.Context, span shard.Span, q usage.Request) (pieces []usage.Piece, _ error) {
	for span.Start != nil {
		res, err := r.read(ctx, span, q)
		if err != nil {
			return nil, err
		}
		page, err := usage.DecodeOutline(res.Value, span)
		if err != nil {
			return nil, err
		}
		pieces, span.Start = append(pieces, page...), res.Resume
	}
	return pieces, nil
}
