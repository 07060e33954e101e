package shard

import "sort"

// Footprint has the keys that a command names, and those of them that it may write. Both lists are in order, have no
// overlaps, and share the command's memory.
type Footprint struct{ named, written []KeyRange }

// Footprint returns the footprint of a user's command, or of a share of one.
func (c *Command) Footprint() Footprint {
	var f Footprint
	c.anyKeys(func(r KeyRange, written bool) bool {
		f.named = append(f.named, r)
		if written {
			f.written = append(f.written, r)
		}
		return false
	})
	return Footprint{named: mergeRanges(f.named), written: mergeRanges(f.written)}
}

// Meets reports whether a command and that of the footprint name the same key, and one of them may write it.
func (f *Footprint) Meets(c *Command) bool { return c.anyKeys(f.meetsKeys) }

// Names reports whether the command of the footprint names one of some keys.
func (f *Footprint) Names(r KeyRange) bool { return f.meetsKeys(r, true) }

func (f *Footprint) meetsKeys(r KeyRange, written bool) bool {
	own := f.written
	if written {
		own = f.named
	}
	i := sort.Search(len(own), func(i int) bool { return r.startsBefore(own[i]) })
	return i < len(own) && own[i].startsBefore(r)
}
