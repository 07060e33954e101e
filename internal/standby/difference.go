package standby

import (
	"bytes"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	pb "github.com/kiloraft/kiloraft/internal/standby/standbypb"
	"github.com/kiloraft/kiloraft/shard"
)

func sameRow(a, b shard.Row) bool {
	return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) && a.Revision == b.Revision && a.KeyMeta == b.KeyMeta
}

// scanAhead is Source.scan, but fetches the next page while the rows of one are written.
func scanAhead(ctx context.Context, source Source, at shard.Revision, visit func(shard.Row) error) error {
	const piecesAhead = 8
	batches := make(chan []shard.Row, piecesAhead)
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error {
		defer close(batches)
		var next piece
		err := source.scan(ctx, at, func(row shard.Row) (err error) {
			next.add(row)
			if next.isFull() {
				err = send(ctx, batches, next.rows)
				next = piece{}
			}
			return err
		})
		if err != nil {
			return err
		}
		return send(ctx, batches, next.rows)
	})
	tasks.Go(func() error {
		for rows := range batches {
			for _, row := range rows {
				if err := visit(row); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return tasks.Wait()
}

// join passes each key of the source at a revision, or of the standby, to visit. A side that lacks it has the zero Row.
func join(
	ctx context.Context, cfg Config, source Source, at shard.Revision, standby *cursor,
	visit func(theirs, ours shard.Row) error,
) error {
	total, err := source.count(ctx, at)
	if err != nil {
		return err
	}
	ours, err := standby.next(ctx)
	if err != nil {
		return err
	}
	consume := func(theirs shard.Row) (err error) {
		if err = visit(theirs, ours); err == nil {
			ours, err = standby.next(ctx)
		}
		return err
	}
	consumeBelow := func(key []byte) (err error) {
		for err == nil && ours.Key != nil && bytes.Compare(ours.Key, key) < 0 {
			err = consume(shard.Row{})
		}
		return err
	}
	show, stop := cfg.Progress()
	defer stop()
	var keys int64
	err = scanAhead(ctx, source, at, func(theirs shard.Row) error {
		keys++
		show(keys, total)
		if err := consumeBelow(theirs.Key); err != nil {
			return err
		}
		if bytes.Equal(ours.Key, theirs.Key) {
			return consume(theirs)
		}
		return visit(theirs, shard.Row{})
	})
	if err != nil {
		return err
	}
	return consumeBelow(shard.UserSpan().End)
}

// canFollow reports whether writes after a revision and up to another turn one row into a different one.
func canFollow(before, after shard.Row, from, to shard.Revision) bool {
	switch {
	case after.Key == nil:
		return to > from
	case after.CreateRevision > from:
		return true
	}
	return after.Revision > from && after.CreateRevision == before.CreateRevision && after.Version > before.Version
}

// sendDifference brings the standby to the source's newest revision without events.
func (s *session) sendDifference(ctx context.Context) error {
	target, err := s.ask(ctx)
	if err != nil {
		return err
	}
	at, copying, standby := shard.Revision(target.Revision), s.isCopying(), s.cfg.Standby.cursorAt(s.position())
	if err := s.source.hold(ctx, s.status().Id, at); err != nil {
		return err
	}
	var empty piece
	if copying {
		empty.seal = &pb.Checkpoint{Revision: target.Revision}
	}
	next, sent := empty, time.Now()
	var newest shard.Revision
	err = join(ctx, s.cfg, s.source, at, standby, func(theirs, ours shard.Row) error {
		if theirs.Revision > newest {
			newest, target.Witness = theirs.Revision, theirs.Key[1:]
		}
		known := s.position()
		if copying {
			known = ours.Revision
		}
		switch {
		case sameRow(theirs, ours):
		case !canFollow(ours, theirs, known, at):
			return differedAt(theirs, ours, known)
		case theirs.Key == nil:
			next.add(shard.Row{Key: bytes.Clone(ours.Key), Revision: at})
		default: // a few rows must not keep many pages in memory
			theirs.Key, theirs.Value = bytes.Clone(theirs.Key), bytes.Clone(theirs.Value)
			next.add(theirs)
		}
		p := empty // tells a second process that this one is at work
		if next.isFull() {
			p, next = next, empty
		} else if time.Since(sent) < time.Second {
			return nil
		}
		err := s.write(ctx, p)
		sent, standby.at = time.Now(), s.position() // the cursor is ahead of what a copy has written
		return err
	})
	if err != nil {
		return err
	}
	next.seal, next.endsDifference = target, true
	return s.write(ctx, next)
}
