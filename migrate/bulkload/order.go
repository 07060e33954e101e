package bulkload

import (
	"context"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/words"
)

// Order says how ordinary puts keep the order in which keys were created. Queues, locks and elections rely on it.
type Order int

const (
	// OrderInBatch gives the writes of a batch consecutive revisions (client.BatchOp.NextRevision).
	OrderInBatch Order = iota
	// OrderByBatches commits a batch for each create revision. It is slow, and for a target below cluster version 16.
	OrderByBatches
	// OrderOfLocks is the fast choice for such a target. Keys may share a create revision, unless they wait for a lock.
	OrderOfLocks
)

// NeedsNextBatch reports whether a put that creates a key needs a later revision than a batch can give it. key, and the
// keys that the batch creates, are as in the source.
//
// With OrderOfLocks, keys may tie unless they have different leases, or the key isWaiter of a lock. For example, lock/a
// has lease 1 and revision 5, and lock/b has lease 2 and revision 6. In a tie, both would find nobody before them.
func (o Order) NeedsNextBatch(batch []client.KeyMeta, key client.KeyMeta, isWaiter bool) bool {
	if o == OrderInBatch || (o == OrderOfLocks && key.Lease == 0) {
		return false
	}
	return slices.ContainsFunc(batch, func(other client.KeyMeta) bool {
		mayCompete := other.Lease != 0 && (isWaiter || other.Lease != key.Lease)
		return other.CreateRevision != key.CreateRevision && (o == OrderByBatches || mayCompete)
	})
}

// ChooseOrder returns the order for the target. allowTies counts only below cluster version 16.
func (t Target) ChooseOrder(ctx context.Context, allowTies bool) (Order, error) {
	switch version, err := t.clusterVersion(ctx); {
	case err != nil || version.Active >= clusterversion.V16:
		return OrderInBatch, err
	case allowTies:
		return OrderOfLocks, nil
	}
	return OrderByBatches, nil
}

// slowOrderKeys is the number of keys from which creating them one by one takes long enough to say so.
const slowOrderKeys = 10_000

// FasterOrder is the advice for a load that OrderByBatches slows down.
const FasterOrder = "that is much faster after `kiloraft upgrade finalize`, or with --strict-order=false if no queue " +
	"depends on the order"

// NoteCost names the fast ways if puts are about to create many keys, each in a round trip of its own.
func (o Order) NoteCost(keys int64, note func(string)) {
	if o == OrderByBatches && keys >= slowOrderKeys {
		note(fmt.Sprintf("creating %s one at a time to preserve their order; %s", words.Plural(keys, "key"), FasterOrder))
	}
}
