package recovery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/client/leasedkey"
	"github.com/kiloraft/kiloraft/shard"
)

// restoredTTLMax is what client.WithTTL takes at most.
const restoredTTLMax = 250 * 365 * 24 * time.Hour

// leaseCopy and leaseClient are what a Copy and a Client need besides for keys with a lease.
type (
	leaseCopy interface {
		AllUserKeys(start []byte) (rows []shard.Row, resume []byte, err error)
		LeaseTTL(shard.LeaseID) (time.Duration, error)
	}
	leaseClient interface {
		TimeToLive(context.Context, client.LeaseID) (client.Lease, error)
	}
)

var _ leaseClient = (*client.Client)(nil)

// expiry returns the options with which a key is written back, or why it is left out. The key gets its lease if the
// cluster has that, and otherwise the lease's whole time to live. The ID is not granted again, because its holder may
// have seen it end.
func (r *Restore) expiry(
	ctx context.Context, c Client, row *shard.Row,
) (options []client.CallOption, leftOut string, err error) {
	if row.Lease == 0 {
		return nil, "", nil
	}
	source, sourceOK := r.source.(leaseCopy)
	cluster, clusterOK := c.(leaseClient)
	if !sourceOK || !clusterOK {
		return nil, "it has a lease", nil
	}
	lease, err := cluster.TimeToLive(ctx, row.Lease)
	option := client.WithLease(row.Lease)
	if errors.Is(err, client.ErrLeaseNotFound) || lease.Ending {
		lease.TTL, err = source.LeaseTTL(row.Lease)
		option = client.WithTTL(min(lease.TTL, restoredTTLMax))
	}
	switch {
	case err != nil:
		return nil, "", err
	case lease.TTL == 0:
		return nil, fmt.Sprintf("lease %v is unknown", row.Lease), nil
	case len(r.Only) == 0 && leasedkey.HasHolder(row.Key[1:], row.Lease, lease.TTL):
		return nil, "a lock or session", nil
	}
	return []client.CallOption{option}, "", nil
}
