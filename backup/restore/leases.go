package restore

// No key is left out, or vanishes soon after a restore, because of its lease without a warning.

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

const (
	// unseenTTL is the TTL of a lease that had ended before the backup could ask for it. A short one would delete the
	// keys before anybody has read the warning. A lease that holds a lock gets the least TTL instead: its
	// session is over.
	unseenTTL = time.Hour
	// namedLeasesMax bounds the IDs in a warning.
	namedLeasesMax = 20
)

// readLeases returns the leases to grant.
func (c *Config) readLeases(ctx context.Context, reader *repository.Reader) (leases []bulkload.Lease, err error) {
	saved, err := reader.Leases(ctx)
	unseen := reader.UnseenLeases()
	var locks, others []client.LeaseID
	for _, l := range saved {
		if _, found := slices.BinarySearch(unseen, l.ID); found && reader.HoldsLock(l.ID) {
			l.TTL, locks = client.LeaseTTLMin, append(locks, l.ID)
		} else if found {
			l.TTL, others = unseenTTL, append(others, l.ID)
		}
		leases = append(leases, bulkload.Lease(l))
	}
	c.warnOfUnseen(locks, client.LeaseTTLMin, "each holds a lock or takes part in an election, so it", "")
	c.warnOfUnseen(others, unseenTTL, "each", "; to end one now, run `kiloraft lease revoke ID`")
	return leases, err
}

func (c *Config) warnOfUnseen(ids []client.LeaseID, ttl time.Duration, subject, advice string) {
	if len(ids) > 0 {
		c.Warn(fmt.Sprintf("warning: the backup does not contain the TTL of %s that ended later, including %v; "+
			"%s gets a TTL of %s, after which its keys are deleted unless it is renewed%s",
			words.Plural(len(ids), "lease"), ids[:min(len(ids), namedLeasesMax)], subject, words.Duration(ttl), advice))
	}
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
