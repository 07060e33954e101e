package repository

import (
	"bytes"
	"context"
	"fmt"
	"iter"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// pairs yields each full backup after the newest one from which its start is restorable.
func (c *Chain) pairs() iter.Seq2[FullBackup, FullBackup] {
	return func(yield func(previous, next FullBackup) bool) {
		for _, next := range c.usable() {
			for _, previous := range c.basesOf(next.Start) {
				if previous.name.compare(next.name) < 0 {
					if !yield(previous, next) {
						return
					}
					break
				}
			}
		}
	}
}

// deepBytes estimates the progress that compareAll reports.
func deepBytes(s *Survey) (total int64) {
	for _, c := range s.Chains {
		for _, next := range c.pairs() {
			total += next.Bytes
		}
		for _, w := range c.Windows {
			total += c.basesOf(w.Last)[0].Bytes
		}
	}
	return total
}

func (v *verifier) compareAll(ctx context.Context, s *Survey) error {
	for _, c := range s.Chains {
		for previous, next := range c.pairs() {
			if err := v.noteUnlessExpired(ctx, c, previous, v.compare(ctx, c, previous, next)); err != nil {
				return err
			}
		}
		for _, w := range c.Windows {
			if err := v.noteUnlessExpired(ctx, c, c.basesOf(w.Last)[0], v.readWhole(ctx, s, w)); err != nil {
				return err
			}
		}
	}
	return nil
}

// noteUnlessExpired is note for an error in reading a full backup and its events.
func (v *verifier) noteUnlessExpired(ctx context.Context, c *Chain, base FullBackup, err error) error {
	if isMissing(err) {
		s, err := c.repository.Survey(ctx)
		if err != nil {
			return err
		}
		if current := s.Chain(c.ID); current == nil || current.hasExpired(base.name) {
			return nil
		}
	}
	return v.note(string(c.ID), err)
}

// compare brings each key of previous to the revision at which next has copied it, and compares the two.
func (v *verifier) compare(ctx context.Context, c *Chain, previous, next FullBackup) error {
	f, err := newFold(ctx, foldOptions{
		ReadOptions: ReadOptions{TempDir: v.TempDir}, chain: c, base: previous, upTo: next.End,
		upToFor: func(key []byte) shard.Revision { return next.ranges[next.ranges.find(key)].Revision },
		check:   func(eventsFile) error { return nil },
	})
	if err != nil {
		return err
	}
	defer f.store.Close()

	// One scan over all keys reads each range file of previous once, wherever those of next begin.
	var scanErr error
	pull, stop := iter.Pull(func(yield func(entry) bool) {
		scanErr = f.scan(ctx, nil, nil, func(e entry) error {
			if !yield(e) {
				return errStop
			}
			return nil
		}, nil)
	})
	defer stop()
	differs := func(key []byte) error {
		if scanErr != nil {
			return scanErr
		}
		return &DamageError{File: fullName(c.ID, next.name), Reason: fmt.Sprintf(
			"key \"%s\" differs from what the full backup before it and the events give: events between revisions %d and %d are lost or wrong",
			client.FormatKey(key), previous.Start, next.End)}
	}
	for _, r := range next.ranges {
		keys, err := readFile(ctx, c.repository, fullName(c.ID, rangeName{next.Start, r.id}), decodeRange)
		if err != nil {
			return err
		}
		for want := range keys.rows() {
			switch got, ok := pull(); {
			case ok && bytes.Compare(got.Key, want.Key) < 0:
				return differs(got.Key)
			case !ok || !equalRows(got.row, want):
				return differs(want.Key)
			}
		}
		v.advance(r.Bytes)
	}
	if extra, ok := pull(); ok || scanErr != nil {
		return differs(extra.Key)
	}
	v.report.Compared++
	return nil
}

func equalRows(a, b row) bool {
	return bytes.Equal(a.Key, b.Key) && a.Revision == b.Revision && a.KeyMeta == b.KeyMeta && bytes.Equal(a.Value, b.Value)
}

// readWhole reads the last revision of a window.
func (v *verifier) readWhole(ctx context.Context, s *Survey, w Window) error {
	plan, err := s.Plan(ctx, Goal{Chain: w.Chain, Revision: w.Last})
	if err != nil {
		return err
	}
	reader, err := plan.Open(ctx, ReadOptions{TempDir: v.TempDir})
	if err != nil {
		return err
	}
	defer reader.Close()
	v.report.Keys = 0
	for _, r := range plan.bases[0].ranges {
		if err := reader.scan(ctx, r.Start, r.End, func(entry) error { v.report.Keys++; return nil }); err != nil {
			return err
		}
		v.advance(r.Bytes)
	}
	return nil
}
