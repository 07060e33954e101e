package quarantine

import "github.com/kiloraft/kiloraft/shard"

// CopiesMax is the number of copies of a store at which a quarantine adds none. Nobody can tell which of them is of no
// use, so data in quarantine then stays in the store until an operator has deleted one.
const CopiesMax = 3

// NeedsCopy reports whether a span has keys in quarantine, and the store was not set aside since they got their level.
// A restart forgets the copies, which costs another one.
func (s *Set) NeedsCopy(span shard.Span) bool {
	all := s.load()
	first, end := overlapping(all, span)
	for i := first; i < end; i++ {
		if all[i].put > s.copied.Load() {
			return true
		}
	}
	return false
}

// BeginCopy is called before the store is set aside, and complete when that copy is durable. One copy serves all spans
// that were in quarantine at its beginning.
func (s *Set) BeginCopy() (complete func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	puts := s.puts
	return func() { s.copied.Store(puts) }
}
