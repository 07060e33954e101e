package restore

import (
	"bytes"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

// KeyChanges compares the keys of a cluster with those of a backup.
type KeyChanges struct {
	Keys, Bytes int64 // of the backup
	Written     int64 // were absent
	Changed     int64 // had another value or lease
	Deleted     int64 // are not in the backup
}

// keyCursor reads all keys of a cluster in order. Each page has its own revision, so a pass may outlast the retention.
type keyCursor struct {
	target bulkload.Target
	rows   []client.KeyValue
	resume []byte
	ended  bool
}

// peek returns the first row, or nil at the end. The caller drops it from rows.
func (c *keyCursor) peek(ctx context.Context) (*client.KeyValue, error) {
	for len(c.rows) == 0 && !c.ended {
		page := client.ScanOptions{Start: c.resume, PageBytes: batchBytesMax}
		err := c.target.Repeat(ctx, func(ctx context.Context) (err error) {
			c.rows, c.resume, err = c.target.Client.ScanPage(ctx, page)
			return err
		})
		if err != nil {
			return nil, err
		}
		c.ended = c.resume == nil
	}
	if len(c.rows) == 0 {
		return nil, nil
	}
	return &c.rows[0], nil
}

// keyPass walks the keys of the backup and those of the cluster side by side, and writes the differences. A key that is
// right keeps its revisions, and its watchers hear nothing, unless it is out of order in a lock (replace_locks.go).
type keyPass struct {
	*replacement
	phase  string
	dryRun bool
	blind  bool // the cluster serves no read, and counts as empty

	present    keyCursor
	writes     *errgroup.Group
	batch      []client.BatchOp
	batchBytes int
	found      KeyChanges
	example    []byte // a key of the backup that was not right

	absent              creations
	waiters             creations // all keys of locks; an entry's revision is its create revision in the cluster
	requeued            int64
	doneKeys, doneBytes int64
}

func (p *keyPass) run(ctx context.Context) (KeyChanges, error) {
	p.present = keyCursor{target: p.Target, ended: p.blind}
	p.absent.dir, p.waiters.dir = p.TempDir, p.TempDir
	defer p.absent.close()
	defer p.waiters.close()
	err := p.writeConcurrently(ctx, p.walk)
	if err == nil {
		err = p.writeConcurrently(ctx, p.requeueWaiters)
	}
	if err == nil && !p.dryRun {
		err = p.absent.eachBatch(p.order, func(batch []entry) error { return p.create(ctx, batch) })
	}
	return p.found, err
}

// writeConcurrently returns when all operations that f has added are written.
func (p *keyPass) writeConcurrently(ctx context.Context, f func(context.Context) error) error {
	p.writes, ctx = errgroup.WithContext(ctx)
	p.writes.SetLimit(batchesMax + 1)
	p.writes.Go(func() error {
		err := f(ctx)
		if err == nil {
			p.flush(ctx)
		}
		return err
	})
	return p.writes.Wait()
}

func (p *keyPass) walk(ctx context.Context) error {
	for kv, err := range p.reader.Keys(ctx, nil, nil) {
		if err == nil {
			err = p.visit(ctx, kv)
		}
		if err != nil {
			return err
		}
	}
	_, err := p.deleteBelow(ctx, nil)
	return err
}

func (p *keyPass) create(ctx context.Context, batch []entry) error {
	for _, e := range batch {
		p.report(e)
	}
	if err := p.keepRecord(ctx); err != nil {
		return err
	}
	return p.commit(ctx, putsInOrder(batch, p.order))
}

// report advances the progress by one key.
func (p *keyPass) report(e entry) {
	p.doneKeys, p.doneBytes = p.doneKeys+1, p.doneBytes+int64(len(e.key)+len(e.value))
	p.reportKey(p.phase, p.doneKeys, p.doneBytes, p.total)
}

func (p *keyPass) visit(ctx context.Context, kv client.KeyValue) error {
	has, err := p.deleteBelow(ctx, kv.Key)
	if err != nil {
		return err
	}
	p.found.Keys++
	p.found.Bytes += int64(len(kv.Key) + len(kv.Value))
	e := entry{key: kv.Key, value: kv.Value, lease: kv.Lease, created: kv.CreateRevision}
	if has != nil || p.dryRun {
		p.report(e)
	}
	if lock := lockOf(e); lock != nil {
		if has != nil {
			e.revision = has.CreateRevision
		}
		if err := p.waiters.add(lock, e); err != nil {
			return err
		}
	}
	switch {
	case has == nil:
		p.found.Written++
		p.example = bytes.Clone(e.key)
		return p.absent.add(nil, e) // also in a dry run, which so finds a lack of space
	case has.Lease != kv.Lease || !bytes.Equal(has.Value, kv.Value):
		p.found.Changed++
		e.key, e.value = bytes.Clone(e.key), bytes.Clone(e.value) // or else they keep their range file in memory
		p.example = e.key
		p.add(ctx, e.put())
	}
	return nil
}

// deleteBelow deletes the cluster's keys up to one of the backup; nil: all that are left. It returns the row of that
// key, or nil.
func (p *keyPass) deleteBelow(ctx context.Context, key []byte) (*client.KeyValue, error) {
	for {
		if err := p.keepRecord(ctx); err != nil {
			return nil, err
		}
		row, err := p.present.peek(ctx)
		if row == nil || (key != nil && bytes.Compare(row.Key, key) > 0) {
			return nil, err
		}
		p.present.rows = p.present.rows[1:]
		if bytes.Equal(row.Key, key) {
			return row, nil
		}
		p.found.Deleted++
		p.add(ctx, client.DeleteOp(bytes.Clone(row.Key)))
	}
}

// keepRecord shows the cluster that the process lives.
func (p *keyPass) keepRecord(ctx context.Context) error {
	if p.dryRun || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return p.record.put(ctx, p.doneKeys)
}

func (p *keyPass) add(ctx context.Context, op client.BatchOp) {
	size := len(op.Key) + len(op.Value)
	if len(p.batch) == batchKeysMax || p.batchBytes+size > batchBytesMax {
		p.flush(ctx)
	}
	p.batch, p.batchBytes = append(p.batch, op), p.batchBytes+size
}

func (p *keyPass) flush(ctx context.Context) {
	if ops := p.batch; len(ops) > 0 && !p.dryRun {
		p.writes.Go(func() error { return p.commit(ctx, ops) })
	}
	p.batch, p.batchBytes = nil, 0
}

// commit leaves out a key whose lease has ended. The next pass grants that again, and finds the key missing.
func (p *keyPass) commit(ctx context.Context, ops []client.BatchOp) error {
	divide := false
	err := p.Target.Repeat(ctx, func(ctx context.Context) error {
		_, err := p.Target.Client.Batch(ctx, client.BatchRequest{Then: ops})
		full, isFull := errors.AsType[*shard.QuotaError](err)
		tooManyShards := shard.RefusedInput(err) == shard.InputBatch && len(ops) > 1
		switch {
		case isFull:
			return p.liftQuota(ctx, full)
		case tooManyShards, errors.Is(err, client.ErrLeaseNotFound):
			divide = len(ops) > 1
			return nil
		}
		return err
	})
	if !divide {
		return err
	}
	if err := p.commit(ctx, ops[:len(ops)/2]); err != nil {
		return err
	}
	return p.commit(ctx, ops[len(ops)/2:])
}
