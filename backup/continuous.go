package backup

import (
	"cmp"
	"context"
	"errors"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/network/retry"
)

// errStopped ends a standby when somebody has stopped the backup.
var errStopped = errors.New("the backup was stopped")

// runContinuously stands by and owns the record by turns. seen is the record as the process last knew it.
func (p *process) runContinuously(ctx context.Context, seen recordState) (Result, error) {
	p.retry.forever.Store(true)
	var result Result
	evictor := &evictor{process: p}
	for {
		o, err := p.standBy(ctx, seen, evictor)
		if err == nil {
			inherited := o.report.result()
			err = o.run(ctx)
			result, seen = o.report.result(), o.record.state
			if !result.Time.Equal(inherited.Time) {
				evictor.fruitless = 0
			}
		}
		switch {
		case ctx.Err() != nil:
			return result, nil
		case errors.Is(err, errStopped):
			p.Log.Info("the backup was stopped; its files are kept")
			result.Stopped = true
			return result, nil
		case !errors.Is(err, errRecordLost):
			return result, err
		}
	}
}

// standBy returns when this process has become the owner. That is at once if the record has no other, and else when the record has
// not changed for Tuning.Takeover, or the evictor has taken it.
func (p *process) standBy(ctx context.Context, seen recordState, evictor *evictor) (*owner, error) {
	evictor.restart()
	changed, announced := time.Now(), ""
	for {
		var current recordState
		err := p.retry.do(ctx, "read the record of the backup", func(ctx context.Context) (err error) {
			if current, err = p.readRecord(ctx); err != nil {
				changed = time.Now() // the owner may be unable to write it
				evictor.restart()
			}
			return err
		})
		if err == nil && current.stoppedSince(seen) {
			err = errStopped
		}
		if err == nil {
			err = p.checkSameLocation(current)
		}
		if err != nil {
			return nil, err
		}
		if !current.hasVersionOf(seen) {
			changed = time.Now()
		}
		seen = current

		switch name := current.backup.GetOwner(); {
		case name == "" || name == p.Owner || time.Since(changed) >= p.Tuning.Takeover:
			if o, err := p.takeOver(ctx, current); !errors.Is(err, errRecordLost) {
				return o, err
			}
		case name != announced:
			announced = name
			p.Log.Info("standing by: another process has the backup", "owner", name, "takeover_after", p.Tuning.Takeover)
		default:
			evictor.observe(ctx, current)
		}
		if err := retry.Sleep(ctx, p.Tuning.Interval/2); err != nil {
			return nil, err
		}
	}
}

// takeOver makes this process the owner of a record. It fails with errRecordLost if that has changed.
//
// A process that cannot write the location leaves the record to others.
//
// It reads the files before it writes the record. The counter that they are compared with must be the one that the cluster came back
// with, and the write that raises it must also end a broken chain.
func (p *process) takeOver(ctx context.Context, state recordState) (*owner, error) {
	o := &owner{process: p, report: new(report)}
	o.record = &record{process: p, content: o.describe, lock: make(chan struct{}, 1), state: state}
	err := p.retry.do(ctx, "take the backup over", func(ctx context.Context) error {
		var err error
		if state.backup != nil && state.backup.Owner != p.Owner {
			err = p.probe(ctx)
		}
		if err == nil {
			err = o.resume(ctx, state)
		}
		if err != nil && p.recordHasChanged(ctx, state) {
			return errRecordLost
		}
		return err
	})
	broken, isBroken := errors.AsType[*breakError](err)
	if isBroken {
		o.report.endChain(broken)
	} else if err != nil {
		return nil, err
	}
	p.clock.continueFrom(state.backup)
	if _, err := o.record.write(ctx); err != nil {
		return nil, err
	}
	p.Log.Info("this process has the backup", "owner", p.Owner, "location", p.Location.String())
	if isBroken {
		p.logBreak(broken)
	}
	return o, nil
}

// owner is the time for which a process has the record.
type owner struct {
	*process
	record *record
	report *report
	chain  *chain // nil: one has to begin
}

// resume prepares to go on with the chain of a record, if it has one.
func (o *owner) resume(ctx context.Context, state recordState) error {
	if state.backup == nil {
		return nil
	}
	id := repository.ChainID(state.backup.Chain)
	found, err := o.repository.ChainEnd(ctx, id)
	if err != nil {
		return err
	}
	if found == nil && id != "" {
		return o.chainMissing(state.backup.Chain)
	}
	o.report.inherit(state.backup, found)
	if state.backup.TroubleIsBreak {
		o.report.setBreak(state.backup.Trouble)
	}
	if found == nil {
		return nil
	}
	c := o.newChain(found.Writer(), o.report, o.record)
	if err := c.resume(ctx, found, state.version.GetCounter()); err != nil {
		return err
	}
	o.chain = c
	return nil
}

func (p *process) recordHasChanged(ctx context.Context, state recordState) bool {
	current, err := p.readRecord(ctx)
	return err == nil && !current.hasVersionOf(state)
}

// run backs the cluster up until the record is lost, or shutdown ends. Then it writes the last events and gives up the record.
func (o *owner) run(shutdown context.Context) error {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(shutdown))
	defer context.AfterFunc(shutdown, func() {
		if retry.Sleep(ctx, o.Tuning.Grace) == nil {
			cancel(errors.New(cmp.Or(o.describe().Trouble, "the cluster or the location did not respond in time")))
		}
	})()
	fresh := make(chan struct{})
	go func() {
		defer close(fresh)
		cancel(o.record.keepFresh(ctx))
	}()
	err := o.runChains(ctx, shutdown)
	cancel(err)
	<-fresh
	if shutdown.Err() != nil && !errors.Is(err, errRecordLost) {
		o.release(shutdown, err)
	}
	return err
}

// runChains begins a new chain whenever one breaks.
func (o *owner) runChains(ctx, shutdown context.Context) error {
	for {
		err := o.runChain(ctx, shutdown)
		broken, ok := errors.AsType[*breakError](err)
		if !ok {
			return err
		}
		o.chain = nil
		o.report.endChain(broken)
		o.logBreak(broken)
		if err := retry.Sleep(shutdown, o.Tuning.Interval); err != nil {
			return err
		}
	}
}

func (o *owner) runChain(ctx, shutdown context.Context) error {
	if o.chain == nil {
		if err := o.beginChain(ctx); err != nil {
			return err
		}
	}
	c := o.chain
	return c.run(ctx, func(ctx context.Context) error {
		untilShutdown, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(shutdown, cancel)()
		if err := c.keepFullBackups(untilShutdown); shutdown.Err() == nil || isBreak(err) {
			return err
		}
		return c.finish(ctx)
	})
}

func (o *owner) beginChain(ctx context.Context) error {
	var writer *repository.Writer
	err := o.retry.do(ctx, "read the backup", func(ctx context.Context) (err error) {
		writer, err = o.repository.NewChain(ctx, o.now())
		return err
	})
	if err != nil {
		return err
	}
	c := o.newChain(writer, o.report, o.record)
	if err := c.begin(ctx); err != nil {
		return err
	}
	o.chain = c
	_, err = o.record.write(ctx)
	return err
}

func (p *process) logBreak(broken *breakError) {
	p.Log.Error("the chain is broken; starting a new one with a full backup, and keeping the old files",
		"chain", broken.chain, "cause", broken.cause)
}

// release lets a standby take over at once. flushErr says why the last events may be missing.
func (o *owner) release(shutdown context.Context, flushErr error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(shutdown), o.Tuning.Grace)
	defer cancel()
	if flushErr != nil {
		o.Log.Warn("failed to write the last events; the next process will write them", "error", flushErr)
	}
	o.record.content = func() *pb.Backup {
		b := o.describe()
		b.Owner, b.Copy = "", nil
		return b
	}
	if _, err := o.record.write(ctx); err != nil {
		o.Log.Warn("cannot hand over the backup; a waiting process will take over automatically",
			"error", err, "takeover_after", o.Tuning.Takeover)
		return
	}
	o.Log.Info("handed over the backup", "restorable_revision", uint64(o.report.result().Revision))
}

// describe returns the record as it should be now.
func (o *owner) describe() *pb.Backup {
	b := o.report.describe(o.retry.trouble())
	b.Owner, b.Location = o.Owner, o.locationText()
	b.Unencrypted = o.Key == nil
	b.Trouble = cmp.Or(b.Trouble, o.clock.trouble())
	return b
}
