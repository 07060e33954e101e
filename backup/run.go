package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// process is one call of Run.
type process struct {
	Config
	retry      *retrier
	clock      *clock // Config.now reads it
	repository *repository.Repository
	leases     leaseCache
}

// Run backs a cluster up.
//
// With Config.Once it returns when one full backup is restorable and old ones have expired. If only the expiry fails, the Result comes
// with the error. A location that denies deletes only causes a warning.
//
// Otherwise it fails only at the start. After that it outlasts failures of the cluster and the location, and reports them in the log and
// in the cluster's record. It returns nil when the backup is stopped, or when ctx ends. Then it first writes the last events and
// hands over to a standby, which takes at most twice Tuning.Grace.
func Run(ctx context.Context, cfg Config) (Result, error) {
	if err := cfg.complete(); err != nil {
		return Result{}, err
	}
	p := &process{Config: cfg, retry: &retrier{log: cfg.Log, backoff: cfg.Tuning.Interval / 10}}
	p.clock = &clock{machine: cfg.now}
	p.now = p.clock.now
	record, err := p.start(ctx)
	switch {
	case err != nil && ctx.Err() != nil && !cfg.Once:
		return Result{}, nil
	case errors.Is(err, client.ErrDenied):
		return Result{}, withoutTask(err)
	case err != nil:
		return Result{}, err
	case cfg.Once:
		return p.runOnce(ctx, repository.ChainID(record.backup.GetChain()))
	}
	return p.runContinuously(ctx, record)
}

// withoutTask returns a denial by itself. Which question came first does not matter to somebody who lacks the rights for all.
func withoutTask(err error) error {
	if denied, ok := errors.AsType[*client.DeniedError](err); ok {
		return denied
	}
	return err
}

// start checks all that can be known beforehand, and opens the repository. It returns the cluster's record.
func (p *process) start(ctx context.Context) (record recordState, err error) {
	if err := p.checkVersion(ctx); err != nil {
		return record, err
	}
	if err := p.awaitRestore(ctx); err != nil {
		return record, err
	}
	if record, err = p.readRecord(ctx); err != nil {
		return record, fmt.Errorf("read the record of the backup: %w", err)
	}
	if _, err := p.readRevision(ctx); errors.Is(err, shard.ErrStandby) {
		return record, errors.New("the cluster is a standby; back up its source, or this cluster after its promotion")
	}
	// A caller that may not read everything is refused before it leaves a trace.
	if _, err := p.readPolicy(ctx, nil); err != nil {
		return record, fmt.Errorf("read the users and roles: %w", err)
	}
	if !p.Once || record.backup.GetLocation() == p.locationText() {
		if err := p.checkLocation(ctx, record); err != nil {
			return record, err
		}
	}
	return record, p.openRepository(ctx)
}

// awaitRestore returns when the cluster is not being restored.
func (p *process) awaitRestore(ctx context.Context) error {
	for waited := false; ; waited = true {
		description, running, err := p.readRestore(ctx)
		switch {
		case err != nil && !waited:
			return fmt.Errorf("ask whether the cluster is being restored: %w", err)
		case err != nil:
		case !running:
			return nil
		case p.Once:
			return fmt.Errorf("%w from %q; back it up when that has finished", ErrRestoring, description)
		case !waited:
			p.Log.Info("the cluster is being restored; waiting for the restore to finish", "restore", description)
		}
		if err := retry.Sleep(ctx, p.Tuning.Interval); err != nil {
			return err
		}
	}
}

// locationText returns the location as the record has it.
func (p *process) locationText() string {
	return fmt.Sprintf("%.250s", strings.ToValidUTF8(p.Location.String(), "?"))
}

// checkLocation fails unless the location is that of a record, and has its chain. An unmounted folder looks empty, and must not get a
// new repository.
func (p *process) checkLocation(ctx context.Context, record recordState) error {
	if err := p.checkSameLocation(record); err != nil || record.backup.GetChain() == "" {
		return err
	}
	for _, folder := range []string{"/full/", "/"} { // the first is quick also where events are many
		for _, err := range p.Location.List(ctx, record.backup.Chain+folder) {
			return err
		}
	}
	return p.chainMissing(record.backup.Chain)
}

func (p *process) checkSameLocation(record recordState) error {
	if record.backup == nil || record.backup.Location == p.locationText() {
		return nil
	}
	return fmt.Errorf("%w, %q; a second backup process must use the same location; to move the backup, "+
		"run `kiloraft backup stop` first", ErrOtherLocation, record.backup.Location)
}

func (p *process) chainMissing(chain string) error {
	return fmt.Errorf("%w: %v has no chain %q; is it mounted? If the files are permanently lost, "+
		"run `kiloraft backup stop` and start the backup again",
		ErrChainMissing, p.Location, chain)
}

func (p *process) openRepository(ctx context.Context) (err error) {
	p.repository, err = repository.Create(ctx, patientLocation{p.Location, p.retry}, p.Key, p.Client.Cluster(), p.now())
	if errors.Is(err, repository.ErrForeign) {
		p.repository, err = p.inherit(ctx)
	}
	if err != nil {
		return err
	}
	if err := p.probe(ctx); err != nil {
		return err
	}
	if err := p.repository.CopyHeader(ctx); err != nil {
		p.Log.Warn("the backup has no copy of its first file", "error", err)
	}
	return nil
}

// runOnce takes a single backup. It writes no record, and so holds back no garbage collection. spare is the chain of a continuous backup.
func (p *process) runOnce(ctx context.Context, spare repository.ChainID) (Result, error) {
	if p.SkipUsers {
		p.Log.Warn("skipping users and roles: a cluster restored from this backup will have none, " +
			"and authentication will be off")
	}
	writer, err := p.repository.NewChain(ctx, p.now())
	if err != nil {
		return Result{}, err
	}
	c := p.newChain(writer, new(report), nil)
	if err = c.begin(ctx); err == nil {
		err = c.run(ctx, c.takeFullBackup)
	}
	if broken, ok := errors.AsType[*breakError](err); ok {
		err = fmt.Errorf("the backup is not complete, because %s; take it again", broken.cause)
	}
	if err != nil {
		return Result{}, err
	}
	p.askForClock(ctx)
	switch err := p.expire(ctx, c.writer.Chain(), spare); {
	case errors.Is(err, repository.ErrKept):
		p.Log.Warn("failed to delete expired backups", "error", err)
	case err != nil:
		return c.report.result(), fmt.Errorf("the backup is complete, but expired backups could not be deleted: %w",
			err)
	}
	return c.report.result(), nil
}

// expire deletes old backups. A chain has just got a new one.
func (p *process) expire(ctx context.Context, chain, spare repository.ChainID) error {
	expired, err := p.repository.Expire(ctx, repository.ExpireOptions{Chain: chain, Spare: spare, Keep: p.Keep, Now: p.clock.earliest()})
	if expired.Files > 0 {
		p.Log.Info("deleted expired backups", "full_backups", expired.FullBackups, "chains", expired.Chains,
			"files", expired.Files, "bytes", expired.Bytes)
	}
	return err
}
