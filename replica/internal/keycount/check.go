package keycount

import (
	"bytes"
	"fmt"
)

// BeginCheck begins to compare the index with a walk. The caller opens a view as for BeginBuild, and calls add for each
// key of the span that has a value there, in order. Then end returns an error if a segment has counted other keys.
func (x *Index) BeginCheck() (add func(key []byte), end func() error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	c := &check{segments: make([]checkedSegment, len(x.segments))}
	for i, s := range x.segments {
		c.segments[i] = checkedSegment{start: s.start, built: s.built, counted: s.keys}
	}
	return c.add, c.end
}

type check struct {
	segments []checkedSegment
	next     int // the first segment that the walk has not reached
}

type checkedSegment struct {
	start           []byte
	built           bool
	counted, walked int
}

func (c *check) add(key []byte) {
	for c.next < len(c.segments) && bytes.Compare(c.segments[c.next].start, key) <= 0 {
		c.next++
	}
	if c.next > 0 {
		c.segments[c.next-1].walked++
	}
}

func (c *check) end() error {
	for i, s := range c.segments {
		if s.built && s.counted != s.walked {
			return fmt.Errorf("a count differs from a walk: segment %d has %d keys, not %d", i, s.walked, s.counted)
		}
	}
	return nil
}
