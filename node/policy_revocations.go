package node

import (
	"github.com/kiloraft/kiloraft/access/revocation"
	"github.com/kiloraft/kiloraft/meta/catalog"
)

// Revocations returns the revoked certificates in the node's copy, however old that is, and a sequence number up to
// which the list lacks no revocation. That is never 0, whether authentication is on or not.
func (c *PolicyCopy) Revocations() (list revocation.List, sequence uint64) {
	record := c.held.Load().record
	return record.Policy.Revocations, max(record.Sequence, catalog.SequenceWithoutRevocations)
}
