package bulkload

// A restore or an import by puts acts for the holders of leases. A client cannot grant a lease to another user, and one
// of root's would be lost to its holder. So these calls grant leases without an owner, and may name shared leases. They
// need root, and make one attempt each.

import (
	"context"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// Grant is client.Grant for a lease without an owner.
func (t Target) Grant(ctx context.Context, id client.LeaseID, ttl time.Duration) error {
	_, err := t.Client.AskLessor(ctx, shard.KindGrant, shard.LeaseRequest{ID: id, TTL: ttl, Ownerless: true})
	return err
}

// KeepAlive is client.KeepAliveAll, also for shared leases.
func (t Target) KeepAlive(ctx context.Context, ids ...client.LeaseID) ([]client.Lease, error) {
	res, err := t.Client.AskLessor(ctx, shard.KindKeepAlive, shard.LeaseRequest{IDs: ids, Ownerless: true})
	return res.Leases, err
}

// Revoke is client.Revoke, also for a shared lease.
func (t Target) Revoke(ctx context.Context, id client.LeaseID) error {
	_, err := t.Client.AskLessor(ctx, shard.KindRevoke, shard.LeaseRequest{ID: id, Ownerless: true})
	return err
}
