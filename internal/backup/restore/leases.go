package restore

// No key is left out, or vanishes soon after a restore, because of its lease without a warning.

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/backup/repository"
	"github.com/kiloraft/kiloraft/internal/bulkload"
	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	// unseenTTL is the TTL of a lease that had ended before the backup could ask for it. A short one would delete the
	// keys before anybody has read the warning, and a long one would hold a dead client's lock.
	unseenTTL = time.Hour
	// namedLeasesMax bounds the IDs in a warning.
	namedLeasesMax = 20
)

// readLeases returns the leases to grant.
func (c *Config) readLeases(ctx context.Context, reader *repository.Reader) (leases []bulkload.Lease, err error) {
	saved, err := reader.Leases(ctx)
	unseen := reader.UnseenLeases()
	for _, l := range saved {
		if _, found := slices.BinarySearch(unseen, l.ID); found {
			l.TTL = unseenTTL
		}
		leases = append(leases, bulkload.Lease(l))
	}
	if err == nil && len(unseen) > 0 {
		c.Warn(fmt.Sprintf("warning: the backup does not contain the TTL of %s that ended later, including %v; "+
			"each gets a TTL of %s, after which its keys are deleted unless it is renewed; "+
			"to end one now, run `kiloraft lease revoke ID`",
			words.Plural(len(unseen), "lease"), unseen[:min(len(unseen), namedLeasesMax)], words.Duration(unseenTTL)))
	}
	return leases, err
}

func (c *Config) warnOfEnded(keys int64, foreign bool) {
	if keys == 0 {
		return
	}
	cause := "a lease has expired or was revoked"
	if foreign {
		cause = "the backup is from another cluster, whose leases do not exist in this one"
	}
	c.Warn(fmt.Sprintf("warning: %s; skipping %s with a lease; pass --drop-ended-leases to restore such keys "+
		"without one",
		cause, words.Plural(keys, "key")))
}
