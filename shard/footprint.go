package shard

// keyUse is what a command may do to some keys.
type keyUse uint8

const (
	useRead keyUse = iota
	useWrite
	useAppend
	keyUses
)

// conflictsWith reports whether the order of two uses of a key matters.
func (u keyUse) conflictsWith(other keyUse) bool { return u != other || u == useWrite }

func (o *BatchOp) use() keyUse {
	switch {
	case o.Kind == KindAppend:
		return useAppend
	case o.IsWrite():
		return useWrite
	}
	return useRead
}

// anyKeys reports whether is holds for a key or range of a user's command, if that gets a revision above another.
func (c *Command) anyKeys(above Revision, is func(KeyRange, keyUse) bool) bool {
	switch c.Kind {
	case KindPut, KindDelete:
		return is(KeyRange{Start: c.Key}, useWrite)
	case KindGet, KindHistory:
		return is(KeyRange{Start: c.Key}, useRead)
	case KindDeleteRange:
		return is(KeyRange{c.Start, c.End}, useWrite)
	case KindScan, KindUsage, KindFindLeased:
		return is(KeyRange{c.Start, c.End}, useRead)
	}
	for i := range c.Compares {
		if is(c.Compares[i].keys(), useRead) {
			return true
		}
	}
	// The start of an append's range may get a marker, which must not hide another write of that key.
	mayMark := c.Kind == KindDecide || (c.Kind == KindBatch && c.Retry)
	return c.anyOp(func(o *BatchOp) bool {
		keys, ok := o.KeysAbove(above)
		return (ok && is(keys, o.use())) || (mayMark && o.Kind == KindAppend && is(KeyRange{Start: o.Key}, useAppend))
	})
}

// Footprint has the keys that a command names, by their use. Each list is in order, has no overlaps, and may share the
// command's memory.
type Footprint struct{ keys [keyUses][]KeyRange }

// Footprint returns the footprint of a user's command, or of a share of one.
func (c *Command) Footprint() Footprint { return c.footprintAbove(0) }

func (c *Command) footprintAbove(revision Revision) (f Footprint) {
	c.anyKeys(revision, func(r KeyRange, use keyUse) bool {
		f.keys[use] = append(f.keys[use], r)
		return false
	})
	for use := range f.keys {
		f.keys[use] = mergeRanges(f.keys[use])
	}
	return f
}

// Meets reports whether a command and that of the footprint name the same key, and one of them may write it. Two
// appends do not meet.
func (f *Footprint) Meets(c *Command) bool { return c.anyKeys(0, f.meetsKeys) }

// Names reports whether the command of the footprint names one of some keys.
func (f *Footprint) Names(r KeyRange) bool { return f.meetsKeys(r, useWrite) }

func (f *Footprint) meetsKeys(r KeyRange, use keyUse) bool {
	for own := range keyUses {
		if use.conflictsWith(own) && r.overlapsAny(f.keys[own]) {
			return true
		}
	}
	return false
}
