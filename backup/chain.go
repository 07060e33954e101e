package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// A breakError says that a chain cannot go on, because its events would not lead to the cluster's state.
type breakError struct {
	chain repository.ChainID
	cause string
}

func (e *breakError) Error() string { return fmt.Sprintf("chain %s broke: %s", e.chain, e.cause) }

func isBreak(err error) bool {
	_, broken := errors.AsType[*breakError](err)
	return broken
}

// chain writes one unbroken history. It is begun or resumed, and then runs once.
type chain struct {
	*process
	writer *repository.Writer
	report *report
	record *record // nil in a single backup

	state      state
	timestamps timestampQueue
	ticking    sync.Mutex // held while a timestamp is taken, so that they stay in order
	// Guarded by ticking:
	policy            policyCursor
	policyCovers      client.Revision // the durable users and roles were read after it was written
	policyAwaitsStamp bool            // they were written after the last timestamp

	// Owned by the function that run is given:
	copy      *fullCopy // nil: no full backup is under way
	lastFull  repository.FullBackup
	nextAudit time.Time

	mu struct {
		sync.Mutex
		position client.Revision // the events up to it are durable
		durable  stamp           // the last timestamp in a durable file
		// restorableFrom is the end of a full backup from which the events lead to the position; shard.MaxRevision if there is none.
		restorableFrom client.Revision
		eventBytes     int64         // since the last full backup began
		advanced       chan struct{} // closed and replaced when a file of events is durable
	}
}

func (p *process) newChain(writer *repository.Writer, report *report, record *record) *chain {
	c := &chain{process: p, writer: writer, report: report, record: record, nextAudit: time.Now().Add(p.Tuning.ListInterval)}
	c.mu.restorableFrom, c.mu.advanced = shard.MaxRevision, make(chan struct{})
	c.timestamps.added = make(chan struct{}, 1)
	c.state.init(c)
	return c
}

func (c *chain) broken(format string, args ...any) error {
	return &breakError{chain: c.writer.Chain(), cause: fmt.Sprintf(format, args...)}
}

// begin writes the first files of a new chain: the state, and an events file that says where the chain starts.
//
// The shards are listed before that start is taken. So a recovery that loses writes after it is noticed.
func (c *chain) begin(ctx context.Context) error {
	for _, s := range c.state.all() {
		if err := c.poll(ctx, s); err != nil {
			return err
		}
	}
	first, err := c.takeTimestamp(ctx)
	if err != nil {
		return err
	}
	c.report.update(func(r *report) { r.position = first.Revision }) // the hold begins with the fence of the file
	batch := eventBatch{rows: new(repository.Builder), after: first.Revision, upTo: first.Revision, stamps: []stamp{{Timestamp: first}}}
	if err := c.writeEvents(ctx, batch); err != nil {
		return err
	}
	c.report.update(func(r *report) { r.chain = c.writer.Chain() })
	c.Log.Info("starting a new chain", "chain", c.writer.Chain(), "revision", uint64(first.Revision))
	return nil
}

// resume takes the state of a chain from its files. counter is that of the cluster's record.
func (c *chain) resume(ctx context.Context, found *repository.Chain, counter uint64) error {
	last, err := found.LastEvents(ctx)
	if err != nil {
		return c.breakIfDamaged(err)
	}
	position := found.Position()
	switch {
	case position == 0:
		return c.broken("its events are gone")
	case counter < last.Counter:
		return c.broken("the cluster was rolled back, for example to disk snapshots or by a recovery of the meta shard")
	}
	if c.state.knownShards, err = found.LastShards(ctx); err != nil {
		return c.breakIfDamaged(err)
	}
	if c.state.knownShards == nil {
		return c.broken("its list of shards is gone")
	}
	if err := c.resumePolicy(ctx, found); err != nil {
		return err
	}
	unfinished, err := found.Unfinished(ctx)
	if err != nil {
		return err
	}
	if unfinished != nil && found.HasEventsAfter(unfinished.Start) && unfinished.Start <= position {
		c.copy = c.newCopy(unfinished.Start, unfinished.Ranges)
	}
	for _, full := range slices.Backward(found.FullBackups) {
		if full.Problem == nil && found.HasEventsAfter(full.Start) {
			c.lastFull, c.mu.restorableFrom = full, full.End
			break
		}
	}
	c.mu.position, c.mu.eventBytes = position, found.EventBytesAfter(c.lastFull.Start)
	c.timestamps.highest = last.UpTo
	c.report.update(func(r *report) {
		r.chain, r.position, r.full = found.ID, position, Progress{Keys: c.lastFull.Keys, Bytes: c.lastFull.Bytes}
	})
	return nil
}

func (c *chain) breakIfDamaged(err error) error {
	if errors.Is(err, repository.ErrDamaged) {
		return c.broken("%v", err)
	}
	return err
}

// errDone ends the goroutines of a chain when its work has succeeded.
var errDone = errors.New("done")

// run records events and state until work returns or the chain breaks.
func (c *chain) run(ctx context.Context, work func(context.Context) error) error {
	// A chain that is resumed takes no event before it is known that no shard was recovered meanwhile.
	for _, s := range c.state.listed() {
		if s.due().IsZero() {
			if err := c.poll(ctx, s); err != nil {
				return err
			}
		}
	}
	events := c.newEventLog()
	c.report.update(func(r *report) { r.stall = events.stall })
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return events.collect(ctx) })
	group.Go(func() error { return events.write(ctx) })
	group.Go(func() error { return c.keepTicking(ctx) })
	for _, s := range c.state.listed() {
		group.Go(func() error { return c.keepPolling(ctx, s) })
	}
	group.Go(func() error {
		if err := work(ctx); err != nil {
			return err
		}
		return errDone
	})
	if err := group.Wait(); err != errDone {
		return err
	}
	return nil
}

// fence returns the counter for a file that is about to be written. See record.write.
func (c *chain) fence(ctx context.Context) (counter uint64, err error) {
	if c.record == nil {
		return 0, nil
	}
	return c.record.write(ctx)
}

// advance notes that a file of events is durable.
func (c *chain) advance(b eventBatch, bytes int) {
	current := c.record == nil || c.state.isCurrent(time.Now()) // a single backup has just flushed
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.position = b.upTo
	c.mu.eventBytes += int64(bytes)
	if n := len(b.stamps); n > 0 {
		c.mu.durable = b.stamps[n-1]
	}
	c.report.update(func(r *report) {
		r.position = b.upTo
		if current && c.mu.durable.Revision >= c.mu.restorableFrom {
			r.restorable = c.mu.durable.Timestamp
		}
	})
	close(c.mu.advanced)
	c.mu.advanced = make(chan struct{})
}

// finish writes what a shutdown should not lose, the most important first.
func (c *chain) finish(ctx context.Context) error {
	if err := c.flushEvents(ctx); err != nil {
		return err
	}
	if c.copy != nil {
		if err := c.copy.checkpoint(ctx); err != nil {
			return err
		}
	}
	return c.flush(ctx)
}

// flush returns when all state and all events from before the call are durable, with a timestamp.
func (c *chain) flush(ctx context.Context) error {
	for _, s := range c.state.listed() {
		if err := c.poll(ctx, s); err != nil {
			return err
		}
	}
	return c.flushEvents(ctx)
}

// flushEvents is flush without the listings.
func (c *chain) flushEvents(ctx context.Context) error {
	serial, err := c.tick(ctx, urgent)
	for err == nil {
		c.mu.Lock()
		done, advanced := c.mu.durable.serial >= serial, c.mu.advanced
		c.mu.Unlock()
		if done {
			break
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	return err
}
