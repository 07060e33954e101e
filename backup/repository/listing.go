package repository

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

type manifestEntry struct {
	manifestName
	size int64
}

type stateEntry struct {
	stateName
	size int64
}

func newChain(r *Repository, id ChainID) *Chain {
	return &Chain{ID: id, repository: r, overflow: map[overflowName]int64{}, ranges: map[rangeName]int64{}}
}

func (c *Chain) add(name fileName, size int64) {
	c.Files++
	c.Bytes += size
	switch n := name.(type) {
	case eventsName:
		c.events = append(c.events, eventsEntry{n, size})
	case overflowName:
		c.overflow[n] = size
	case rangeName:
		c.ranges[n] = size
	case manifestName:
		c.manifests = append(c.manifests, manifestEntry{n, size})
	case stateName:
		c.states = append(c.states, stateEntry{n, size})
	case expiryName:
		c.expiries = append(c.expiries, listedFile{n, size})
	case setbackName:
		c.setbacks = append(c.setbacks, listedFile{n, size})
	}
	c.highest = max(c.highest, revisionOf(name))
}

// revisionOf returns a revision that the cluster had reached when a file was written. It is 0 for a mark.
func revisionOf(name fileName) shard.Revision {
	switch n := name.(type) {
	case eventsName:
		return n.upTo
	case overflowName:
		return n.upTo
	case rangeName:
		return n.start
	case manifestName:
		return n.start
	case stateName:
		return n.revision
	}
	return 0
}

// has reports whether the listing has a file.
func (c *Chain) has(name fileName) (found bool) {
	switch n := name.(type) {
	case eventsName:
		_, found = slices.BinarySearchFunc(c.events, n, func(e eventsEntry, n eventsName) int {
			return cmp.Or(cmp.Compare(e.after, n.after), cmp.Compare(e.upTo, n.upTo), cmp.Compare(e.time, n.time), cmp.Compare(e.id, n.id))
		})
	case overflowName:
		_, found = c.overflow[n]
	case rangeName:
		_, found = c.ranges[n]
	case manifestName:
		found = slices.ContainsFunc(c.manifests, func(m manifestEntry) bool { return m.manifestName == n })
	case stateName:
		_, found = slices.BinarySearchFunc(c.states, n, func(e stateEntry, n stateName) int {
			return cmp.Or(cmp.Compare(e.section, n.section), e.compare(n))
		})
	case expiryName, setbackName:
		found = slices.ContainsFunc(slices.Concat(c.setbacks, c.expiries), func(f listedFile) bool { return f.name == name })
	}
	return found
}

// files yields the listing: manifests first, and the marks of expiry last.
func (c *Chain) files() iter.Seq[listedFile] {
	return func(yield func(listedFile) bool) {
		for _, m := range c.manifests {
			if !yield(listedFile{m.manifestName, m.size}) {
				return
			}
		}
		for name, size := range c.ranges {
			if !yield(listedFile{name, size}) {
				return
			}
		}
		for file := range listedEvents(c.events) {
			if !yield(file) {
				return
			}
		}
		for name, size := range c.overflow {
			if !yield(listedFile{name, size}) {
				return
			}
		}
		for _, s := range c.states {
			if !yield(listedFile{s.stateName, s.size}) {
				return
			}
		}
		slices.Values(slices.Concat(c.setbacks, c.expiries))(yield)
	}
}
