package storage

// Founding reports whether the node waits for its new cluster to be replicated, and so has never served a client.
func (e *Engine) Founding() (bool, error) {
	_, found, err := readRecord(e.db, foundingKey(), func(b []byte) (struct{}, error) {
		r := newReader(b)
		r.Format(recordFormat)
		return struct{}{}, r.Done()
	})
	return found, err
}

// PutFounding stages the record that Founding reads. The cluster's version must be 8 or later.
func (b *Batch) PutFounding() { b.set(foundingKey(), []byte{recordFormat}) }

// DeleteFounding stages its removal.
func (b *Batch) DeleteFounding() { b.delete(foundingKey()) }
