package keycount

// summary is what the maintenance and placement ask of each index again and again. It is kept until a segment changes,
// so that an idle node does no work for each segment.
type summary struct {
	valid      bool
	incomplete bool // a segment is not built
	oversized  bool // a segment has doubled
	keys       uint64
	bytes      uint64 // 0 until Total has computed it
}

// changed is called for each change of the segments.
func (x *Index) changed() { x.summary.valid, x.trimDue = false, 0 }

func (x *Index) summarize() *summary {
	sum := &x.summary
	if sum.valid {
		return sum
	}
	*sum = summary{valid: true}
	for i := range x.segments {
		s := &x.segments[i]
		sum.incomplete = sum.incomplete || !s.built
		sum.oversized = sum.oversized || x.isOversized(s)
		sum.keys += uint64(max(s.keys, 0))
	}
	return sum
}
