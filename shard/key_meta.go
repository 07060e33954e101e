package shard

import "github.com/kiloraft/kiloraft/internal/codec"

// LeaseID identifies a lease on keys while it exists. IDs are below 1<<63, as in etcd. 0 means no lease.
type LeaseID uint64

// MaxLeaseID is the largest ID of a lease.
const MaxLeaseID LeaseID = 1<<63 - 1

// KeyMeta is what a version records about its key besides the value. The fields are those of etcd's
// KeyValue. A delete ends the life of a key, and the next put begins another one.
type KeyMeta struct {
	CreateRevision Revision // of the put that created the key
	Version        uint64   // 1 for that put, and one more with each later one
	Lease          LeaseID  // the key is deleted when this lease ends
}

// AfterPut returns what a put at a revision records. m is that of the key's value before, or zero if it had none.
func (m KeyMeta) AfterPut(revision Revision, lease LeaseID) KeyMeta {
	if m.Version == 0 {
		m.CreateRevision = revision
	}
	return KeyMeta{CreateRevision: m.CreateRevision, Version: m.Version + 1, Lease: lease}
}

// PutLeases returns the leases that the puts and adds of a batch name, in each list. A single put counts as Then.
func (c *Command) PutLeases() (then, otherwise []LeaseID) {
	if c.Kind == KindPut && c.Lease != 0 {
		return []LeaseID{c.Lease}, nil
	}
	return putLeases(c.Then), putLeases(c.Else)
}

func putLeases(ops []BatchOp) (leases []LeaseID) {
	for i := range ops {
		if o := &ops[i]; o.StoresValue() && o.Lease != 0 {
			leases = append(leases, o.Lease)
		}
	}
	return leases
}

// DeletesLeased reports whether a batch has an operation of KindDeleteLeased, or of KindDeleteAll with a lease.
func (c *Command) DeletesLeased() bool {
	return c.anyOp(func(o *BatchOp) bool { return o.Kind == KindDeleteLeased || o.Kind == KindDeleteAll && o.Lease != 0 })
}

// checkLeaseOf checks the lease that an operation on keys names.
func checkLeaseOf(kind Kind, lease LeaseID) error {
	switch {
	case lease > MaxLeaseID:
		return &InvalidError{Field: "lease", Reason: "has an ID of more than 63 bits"}
	case lease == 0 && kind == KindDeleteLeased:
		return &InvalidError{Field: "lease", Reason: "is missing in a delete that depends on it"}
	case lease != 0 && !(&BatchOp{Kind: kind}).StoresValue() && kind != KindDeleteLeased && kind != KindDeleteAll:
		return &InvalidError{Field: "lease", Reason: "is set for an operation that is not a put, an add or an append"}
	}
	return nil
}

func appendKeyMeta(b []byte, m KeyMeta) []byte {
	return codec.AppendUvarints(b, uint64(m.CreateRevision), m.Version, uint64(m.Lease))
}

func (r *reader) keyMeta() KeyMeta { return KeyMeta{r.revision(), r.Uvarint(), r.lease()} }

func (r *reader) lease() LeaseID {
	id := LeaseID(r.Uvarint())
	if id > MaxLeaseID {
		r.Fail("lease %d", uint64(id))
		return 0
	}
	return id
}
