package storage

// LimitsCopy returns the node's copy of the meta shard's record of limits. It is empty if the node has stored none.
func (e *Engine) LimitsCopy() ([]byte, error) {
	value, _, err := readRecord(e.db, limitsCopyKey(), decodePolicyCopy)
	return value, err
}

// PutLimitsCopy stages the node's copy, wrapped like that of the policy. The store's minimum must be cluster version 7 or later.
func (b *Batch) PutLimitsCopy(value []byte) { b.set(limitsCopyKey(), appendPolicyCopy(nil, value)) }
