package shard

// LeaseID identifies a lease on keys while it exists. IDs are below 1<<63, as in etcd. 0 means no lease.
type LeaseID uint64

// KeyMeta is what a version records about its key besides the value. The fields are those of etcd's
// KeyValue. A delete ends the life of a key, and the next put begins another one.
type KeyMeta struct {
	CreateRevision Revision // of the put that created the key
	Version        uint64   // 1 for that put, and one more with each later one
	Lease          LeaseID  // the key is deleted when this lease ends
}
