package shard

// An ordered batch takes several consecutive revisions, so that one commit can create many keys in a given order.
// Restores and imports need that, because queues and locks order their keys by create revision.
//
// Each write has an Offset. If the batch is committed at revision 700:
//
//	put a   offset 0    revision 700
//	put b   offset 0    revision 700
//	put c   offset 1    revision 701
//	put a   offset 2    revision 702
//
// In all other respects it is one batch. Its compares see the state at 699, it takes effect whole or not at all, and its
// results name revision 700. A read at 701 sees the first three writes.
//
// Invariant: no other operation has one of these revisions, because the leader allocates them together. Every other
// write is therefore below or above the whole batch, and a rule that compares revisions holds for the batch if it holds
// for its first one.

// IsOrdered reports whether a batch, or a share of one, has a write above its first revision.
func (c *Command) IsOrdered() bool { return c.LastOffset() > 0 }

// LastOffset returns the highest Offset of a batch that has passed its Check, or of a share of one.
func (c *Command) LastOffset() Revision {
	if len(c.Then) == 0 {
		return 0
	}
	return Revision(c.Then[len(c.Then)-1].Offset)
}

func (o *BatchOp) hasOffset() bool { return o.Offset != 0 }

// checkOrdered replaces checkWrites for a batch with offsets. They have no gaps, so a batch takes no more revisions than
// its writes would take one by one.
func (c *Command) checkOrdered() error {
	if len(c.Else) > 0 {
		return InputBatch.Invalidf("takes several revisions, and has an Else list")
	}
	first := 0 // of the writes that share a revision
	for i := range c.Then {
		o, shared := &c.Then[i], c.Then[first].Offset
		switch {
		case o.Kind != KindPut && o.Kind != KindDelete:
			return InputBatch.Invalidf("takes several revisions, and has an operation that is not a put or a delete")
		case (i == 0 && o.hasOffset()) || (o.Offset != shared && o.Offset != shared+1):
			return InputBatch.Invalidf("takes revisions that are not consecutive")
		case o.Offset != shared:
			if err := checkWrites(c.Then[first:i]); err != nil {
				return err
			}
			first = i
		}
	}
	return checkWrites(c.Then[first:])
}
