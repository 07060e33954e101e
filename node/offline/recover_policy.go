package offline

import (
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/storage"
)

// stagePolicyRecovery keeps a recovery of the meta shard from bringing back revoked rights, or from switching authentication off.
// get reads the replica's records. Changes that wait in its log expect the earlier value, and so have no effect.
func stagePolicyRecovery(e *storage.Engine, b *storage.Batch, get func(key []byte) ([]byte, error)) error {
	record, err := get(catalog.PolicyKey())
	if err != nil {
		return err
	}
	copied, _, err := e.PolicyCopy()
	if err != nil {
		return err
	}
	value, err := catalog.RecoveredPolicy(record, copied)
	if err == nil && value != nil {
		b.PutUnversioned(catalog.PolicyKey(), value)
	}
	return err
}

// stagePolicyLoss is for a store that may have lost writes. It removes a copy with authentication off, which the node would trust
// at its start although it may have confirmed a later one.
func stagePolicyLoss(e *storage.Engine, b *storage.Batch) error {
	value, found, err := e.PolicyCopy()
	if err != nil || !found {
		return err
	}
	copied, err := catalog.DecodePolicyRecord(value)
	if err == nil && !copied.Policy.Enabled {
		b.DeletePolicyCopy()
	}
	return err
}

// stageLimitsRecovery keeps a recovery of the meta shard from losing limits that the node has enforced. get reads the replica's records.
func stageLimitsRecovery(e *storage.Engine, b *storage.Batch, get func(key []byte) ([]byte, error)) error {
	copied, err := e.LimitsCopy()
	if err != nil {
		return err
	}
	records, err := catalog.RecoveredLimits(get, copied)
	for _, r := range records {
		b.PutUnversioned(r.Key, r.Value)
	}
	return err
}
