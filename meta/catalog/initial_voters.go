package catalog

// initialVoters is the record with the number of voters that every shard of a new cluster needs before clients are
// served. It exists until they have them. Its value has the form of a counter. It belongs to cluster version 8.
const initialVoters = "initial/voters"

// InitialVotersRecord returns the record that keeps a new cluster from serving until each shard has that many voters.
func InitialVotersRecord(voters int) Record {
	return Record{Key: counterKey(initialVoters), Value: encodeCounter(uint64(voters))}
}

// InitialVoters returns the number of voters that the cluster waits for, or 0 once it serves.
func (c *Catalog) InitialVoters(done func(voters int, err error)) {
	c.readInitial(initialVoters, "reading the number of initial voters", done)
}

// EndInitialVoters removes the record: the cluster may serve.
func (c *Catalog) EndInitialVoters(done func(error)) {
	c.endInitial(initialVoters, "removing the number of initial voters", done)
}
