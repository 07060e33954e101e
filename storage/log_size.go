package storage

// logSizes estimates the size of any part of a log without reading its entries. It keeps
// the running total at some indexes, and interpolates between two of them.
//
// Invariants: points ascend in index and bytes. The first one is the anchor, the last one
// the log's end.
type logSizes struct {
	points []sizePoint
}

type sizePoint struct {
	index uint64
	bytes int64 // of all entries up to and including index, from an arbitrary origin
}

// sizePointBytes is the distance between two points. The error of a truncation is smaller,
// and errors do not add up over truncations.
const sizePointBytes = 128 << 10

func (s *logSizes) reset(anchor uint64) {
	s.points = append(s.points[:0], sizePoint{index: anchor})
}

func (s *logSizes) bytes() int64 {
	if len(s.points) == 0 {
		return 0
	}
	return s.points[len(s.points)-1].bytes - s.points[0].bytes
}

// add adds an entry of n bytes at index, which follows the last one.
func (s *logSizes) add(index uint64, n int64) {
	if len(s.points) == 0 {
		s.reset(index - 1)
	}
	end := len(s.points) - 1
	total := s.points[end].bytes + n
	if end == 0 || s.points[end].bytes-s.points[end-1].bytes >= sizePointBytes {
		s.points = append(s.points, sizePoint{index, total})
		return
	}
	s.points[end] = sizePoint{index, total}
}

// at returns the running total at index, which lies between the first and the last point.
func (s *logSizes) at(index uint64) int64 {
	i := len(s.points) - 1
	for i > 0 && s.points[i-1].index >= index {
		i--
	}
	p := s.points[i]
	if i == 0 || p.index <= index {
		return p.bytes
	}
	before := s.points[i-1]
	share := float64(index-before.index) / float64(p.index-before.index)
	return before.bytes + int64(share*float64(p.bytes-before.bytes))
}

// truncateAbove removes the entries above index.
func (s *logSizes) truncateAbove(index uint64) {
	if len(s.points) == 0 {
		return
	}
	end := sizePoint{index, s.at(index)}
	n := len(s.points)
	for n > 1 && s.points[n-1].index >= index {
		n--
	}
	s.points = s.points[:n]
	if end.index > s.points[n-1].index {
		s.points = append(s.points, end)
	}
}

// truncateTo removes the entries up to index, which becomes the anchor.
func (s *logSizes) truncateTo(index uint64) {
	if len(s.points) == 0 {
		return
	}
	anchor := sizePoint{index, s.at(index)}
	n := 0
	for n < len(s.points) && s.points[n].index <= index {
		n++
	}
	rest := s.points[n:] // n > 0: the old anchor is below index
	s.points = append(append(s.points[:0], anchor), rest...)
}
