package storage

import "slices"

// PolicyCopy returns the node's copy of the meta shard's record of users and roles, which is empty if the cluster had none. It
// returns false if the node has never stored a copy.
func (e *Engine) PolicyCopy() ([]byte, bool, error) {
	return readRecord(e.db, policyCopyKey(), decodePolicyCopy)
}

// PutPolicyCopy stages the node's copy. The store's minimum must be cluster version 5 or later.
func (b *Batch) PutPolicyCopy(value []byte) { b.set(policyCopyKey(), appendPolicyCopy(nil, value)) }

// DeletePolicyCopy stages the removal of the node's copy.
func (b *Batch) DeletePolicyCopy() { b.delete(policyCopyKey()) }

func appendPolicyCopy(b, value []byte) []byte { return append(append(b, recordFormat), value...) }

func decodePolicyCopy(b []byte) ([]byte, error) {
	r := newReader(b)
	r.Format(recordFormat)
	value := slices.Clone(r.Rest())
	return value, r.Done()
}
