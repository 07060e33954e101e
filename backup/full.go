package backup

import (
	"context"
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/network/retry"
)

// expiryPauseMax bounds the pause before an expiry that has failed is repeated. It doubles each time, because an attempt may read a
// whole full backup.
const expiryPauseMax = 6 * time.Hour

// keepFullBackups takes a full backup whenever one is due, until ctx ends. Old ones expire only after a new one, so the backups of a
// dead cluster stay.
func (c *chain) keepFullBackups(ctx context.Context) error {
	var expireAt time.Time // zero: no expiry is owed
	var pause time.Duration
	for {
		if c.isFullDue() {
			if !c.lastFull.Time.IsZero() {
				c.report.setBreak("")
			}
			if err := c.takeFullBackup(ctx); err != nil {
				return err
			}
			expireAt, pause = time.Now(), c.Tuning.Interval
		}
		if err := c.auditIfDue(ctx); err != nil {
			return err
		}
		if !expireAt.IsZero() && !time.Now().Before(expireAt) {
			if expireAt = (time.Time{}); !c.tryToExpire(ctx) {
				pause = min(2*pause, expiryPauseMax)
				expireAt = time.Now().Add(pause)
			}
		}
		if err := retry.Sleep(ctx, c.Tuning.Interval); err != nil {
			return err
		}
	}
}

// isFullDue reports whether a restore would take too many events. A clock that was set far back does not put that off.
func (c *chain) isFullDue() bool {
	c.mu.Lock()
	eventBytes := c.mu.eventBytes
	c.mu.Unlock()
	return c.copy != nil || c.lastFull.Time.IsZero() || c.now().Sub(c.lastFull.Time).Abs() >= c.Tuning.FullInterval ||
		eventBytes > max(c.lastFull.Bytes, c.Tuning.FullEventBytes)
}

// tryToExpire reports whether old backups have expired, as far as the location allows. A failure does not hold the
// backup up.
func (c *chain) tryToExpire(ctx context.Context) bool {
	trouble := ""
	err := c.expire(ctx, c.writer.Chain(), "")
	if err != nil && ctx.Err() == nil {
		c.Log.Error("failed to delete expired backups", "error", err)
		trouble = "failed to delete expired backups: " + err.Error()
	}
	c.report.update(func(r *report) { r.unexpired = trouble })
	return trouble == "" || errors.Is(err, repository.ErrKept)
}

// takeFullBackup begins a full backup or goes on with it, and returns when it is restorable.
//
// It starts at the position, and not at the newest revision. So its events follow the durable ones without a gap, whenever the
// process is killed.
func (c *chain) takeFullBackup(ctx context.Context) error {
	began := time.Now()
	if c.copy == nil {
		c.mu.Lock()
		c.copy, c.mu.eventBytes = c.newCopy(c.mu.position, nil), 0
		c.mu.Unlock()
	}
	c.Log.Info("taking a full backup", "start_revision", uint64(c.copy.start), "bytes_done", c.copy.progress.Bytes)
	if err := c.copy.run(ctx); err != nil {
		return err
	}

	// The manifest follows all that a restore from it needs.
	if err := c.flush(ctx); err != nil {
		return err
	}
	manifest := c.copy.manifest()
	if _, err := c.fence(ctx); err != nil {
		return err
	}
	if err := c.writer.WriteManifest(ctx, manifest); err != nil {
		return err
	}
	c.finishFull(manifest)
	// The next file of events names the manifest, so that its loss is noticed.
	if err := c.flushEvents(ctx); err != nil {
		return err
	}
	if _, err := c.fence(ctx); err != nil { // tells the cluster
		return err
	}
	c.Log.Info("the full backup is complete", "keys", c.lastFull.Keys, "bytes", c.lastFull.Bytes, "revision", uint64(c.lastFull.End),
		"duration", time.Since(began).Round(time.Millisecond))
	return nil
}

func (c *chain) finishFull(m repository.Manifest) {
	full := repository.FullBackup{Start: m.Start, Time: m.Time}
	for _, r := range m.Ranges {
		full.End, full.Keys, full.Bytes = max(full.End, r.Revision), full.Keys+r.Keys, full.Bytes+r.Bytes
	}
	c.copy, c.lastFull = nil, full
	c.mu.Lock()
	c.mu.restorableFrom = min(c.mu.restorableFrom, full.End)
	c.mu.Unlock()
	done := Progress{Keys: full.Keys, Bytes: full.Bytes, TotalBytes: full.Bytes}
	c.report.update(func(r *report) { r.copying, r.full = nil, done })
	c.Progress(done)
}
