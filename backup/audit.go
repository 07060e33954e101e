package backup

import (
	"context"
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/shard"
)

// An audit lists the files since the last full backup. It is repeated after Tuning.ListInterval, or after auditPause times its duration if that is longer,
// up to auditDelayMax intervals.
const (
	auditPause    = 100
	auditDelayMax = 60
)

// auditIfDue breaks the chain if its position cannot be restored, because files were deleted or cut. New files would still be accepted,
// and the record would call them restorable. The chain has a full backup.
//
// It sees what a listing shows. A flipped bit takes repository.Verify.
func (c *chain) auditIfDue(ctx context.Context) error {
	began := time.Now()
	if began.Before(c.nextAudit) {
		return nil
	}
	c.mu.Lock()
	position := c.mu.position
	c.mu.Unlock()
	plan, err := c.repository.Plan(ctx, repository.Goal{Chain: c.writer.Chain(), Revision: position}, shard.ClusterID{})
	interval := c.Tuning.ListInterval
	c.nextAudit = time.Now().Add(min(max(interval, auditPause*time.Since(began)), auditDelayMax*interval))
	if err == nil { // a takeover has seen only the last files
		c.mu.Lock()
		defer c.mu.Unlock()
		c.mu.eventBytes = max(c.mu.eventBytes, plan.EventBytes())
		return nil
	}
	// A location that fails, or lacks the whole repository, may come back. state.presence reports that.
	if !isLoss(err) || c.repository.Check(ctx) != nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.restorableFrom = shard.MaxRevision
	c.report.update(func(r *report) { r.restorable = repository.Timestamp{} })
	return c.broken("some of its files were deleted or damaged: %v", err)
}

// isLoss reports whether the error of a plan lies in the files, and not in the way to them.
func isLoss(err error) bool {
	return errors.Is(err, repository.ErrDamaged) || errors.Is(err, repository.ErrOutsideWindows) || errors.Is(err, repository.ErrNothingRestorable)
}
