package backup

import (
	"context"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
)

// policyCursor is how far a chain has the changes of users and roles. Once the chain runs, chain.ticking guards it.
type policyCursor struct {
	saved   *uint64   // the revision of the last durable policy; nil: the chain has none
	savedAt time.Time // when its last read began; zero after a takeover
	readAt  time.Time // when the latest read began
}

// readPolicyChanges reads the users and roles, with the changes that the chain lacks.
func (c *chain) readPolicyChanges(ctx context.Context) (repository.Section, error) {
	c.policy.readAt = c.now()
	return c.readPolicy(ctx, c.policy.saved)
}

// resumePolicy goes on after the last policy of a chain. If that is damaged, it saves all changes that the
// cluster has.
func (c *chain) resumePolicy(ctx context.Context, found *repository.Chain) error {
	last, err := found.LastPolicy(ctx)
	if err != nil && !isLoss(err) {
		return err
	}
	c.policy.saved = new(last.Revision)
	return nil
}

// writeState writes a section that was read before a timestamp.
func (c *chain) writeState(ctx context.Context, at repository.Timestamp, content repository.Section) error {
	policy, isPolicy := content.(repository.Policy)
	if !isPolicy {
		return c.writer.WriteState(ctx, at, content)
	}
	// The nodes have dated the changes, and a restore compares those times with the backup's. So a wrong clock must not
	// move a change out of the period in which it was made, or ahead of an earlier one.
	earliest := max(c.policy.savedAt.Sub(time.Unix(0, 0)).Nanoseconds(), 0)
	for i := range policy.Changes {
		change := &policy.Changes[i]
		earliest = min(max(earliest, change.UnixNanos), at.Time.UnixNano())
		change.UnixNanos = earliest
	}
	if err := c.writer.WriteState(ctx, at, policy); err != nil {
		return err
	}
	c.policy.saved, c.policy.savedAt = new(policy.Revision), c.policy.readAt
	return nil
}
