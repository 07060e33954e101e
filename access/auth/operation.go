package auth

// Operation is one thing that a request may do. Each protocol has one walk that yields the operations of a request.
// Both rights and rates are applied to these, so a caller pays only where it has rights.
//
// The zero value names no key, like the grant of a lease.
type Operation struct {
	Access     Access
	Branch     Branch
	IsRange    bool
	Key        []byte // the start of a range
	End        []byte // of a range; nil: unbounded
	ValueBytes int    // of the values that the request has for Key
}

// Branch is the list of a transaction that has an operation.
type Branch uint8

// The operations of a request that is no transaction are in Then.
const (
	Then Branch = iota
	Else
	Compares
	BranchCount
)

// OnKey returns an operation on one key.
func OnKey(access Access, key []byte, valueBytes int) Operation {
	return Operation{Access: access, Key: key, ValueBytes: valueBytes}
}

// OnRange returns an operation on the keys in [start, end). A nil end is unbounded.
func OnRange(access Access, start, end []byte) Operation {
	return Operation{Access: access, IsRange: true, Key: start, End: end}
}

// In returns the operation as one of a branch.
func (o Operation) In(b Branch) Operation {
	o.Branch = b
	return o
}

// Permits reports whether the caller has the access that an operation needs.
func (r *Rights) Permits(o Operation) bool {
	if o.IsRange {
		return r.Allows(o.Access, o.Key, o.End)
	}
	return r.AllowsKey(o.Access, o.Key)
}
