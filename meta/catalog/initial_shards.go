package catalog

import "github.com/kiloraft/kiloraft/shard"

// initialShards is the record with the number of user shards that a new cluster was asked for. It
// exists until the cluster has them. Its value has the form of a counter.
const initialShards = "initial/shards"

// InitialShardsRecord returns the record that makes placement split the shards of a new cluster into
// users shards.
func InitialShardsRecord(users int) Record {
	return Record{Key: counterKey(initialShards), Value: encodeCounter(uint64(users))}
}

// InitialShards returns the number of user shards that the cluster was asked for, or 0 once it has
// them.
func (c *Catalog) InitialShards(done func(users int, err error)) {
	c.readInitial(initialShards, "reading the number of initial shards", done)
}

// readInitial reads a number that a cluster was founded with, or 0 if its record is gone.
func (c *Catalog) readInitial(name, what string, done func(int, error)) {
	r := &request{c: c, what: what, end: func(err error) { done(0, err) }}
	r.run(func() {
		r.get(counterKey(name), func(value []byte) {
			if value == nil {
				done(0, nil)
				return
			}
			number, err := decodeCounter(value)
			if err != nil {
				r.failed(err)
				return
			}
			done(int(min(number, NewClusterShardsMax)), nil)
		})
	})
}

// EndInitialShards removes the record: the cluster has all the shards that it was asked for.
func (c *Catalog) EndInitialShards(done func(error)) {
	c.endInitial(initialShards, "removing the number of initial shards", done)
}

// endInitial removes a record that readInitial reads.
func (c *Catalog) endInitial(name, what string, done func(error)) {
	r := &request{c: c, what: what, end: done}
	r.run(func() {
		r.do(shard.Command{Kind: shard.KindDelete, Key: counterKey(name)}, func(shard.Result) { done(nil) })
	})
}
