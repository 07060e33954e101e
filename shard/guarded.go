package shard

import (
	"bytes"
	"slices"
)

// GuardedKey returns the key of a guarded write, or nil if the command is none. A guarded write is a batch about one key: if its
// compares hold it puts or deletes the key, otherwise it writes nothing. Both lists may get the key.
func (c *Command) GuardedKey() []byte {
	if c.Kind != KindBatch || len(c.Compares) == 0 || slices.ContainsFunc(c.Else, func(o BatchOp) bool { return o.IsWrite() }) {
		return nil
	}
	key := c.Compares[0].Key
	for i := range c.Compares {
		if x := &c.Compares[i]; x.Kind == CompareUnchanged || !bytes.Equal(x.Key, key) {
			return nil
		}
	}
	other := func(o *BatchOp) bool {
		return o.Kind != KindPut && o.Kind != KindDelete && o.Kind != KindGet || !bytes.Equal(o.Key, key)
	}
	if c.anyOp(other) || !c.MayWrite() {
		return nil
	}
	return key
}

// Holds reports whether a key meets a compare of one key. Its Revision is 0 if it has no value.
func (x *Compare) Holds(key Row) bool {
	switch x.Kind {
	case ComparePredicate:
		return x.Predicate.Holds(key)
	case CompareValue:
		return key.Revision != 0 && bytes.Equal(key.Value, x.Value)
	case CompareRevision:
		return key.Revision != 0 && key.Revision == x.Revision
	case CompareAbsent:
		return key.Revision == 0
	}
	return key.Revision != 0
}

// NeedsValue reports whether Holds looks at the key's value.
func (x *Compare) NeedsValue() bool {
	return x.Kind == CompareValue || x.Kind == ComparePredicate && x.Predicate.Field == FieldValue
}
