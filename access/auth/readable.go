package auth

import "iter"

// Readable yields the start and the end of each span that the caller may read, in the order of keys. A nil end is unbounded. The
// slices must not be changed.
func (r *Rights) Readable() iter.Seq2[[]byte, []byte] {
	var spans spanSet
	if r.IsRoot() {
		spans = spanSet{{start: firstKey}}
	} else if r != nil {
		spans = r.read
	}
	return func(yield func(start, end []byte) bool) {
		for _, s := range spans {
			if !yield(s.start, s.end) {
				return
			}
		}
	}
}
