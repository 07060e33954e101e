package limits

import "github.com/kiloraft/kiloraft/internal/codec"

// AppendSet appends the encoding of a set. It has no format byte: the record or file that contains it has one.
func AppendSet(b []byte, s *Set) []byte {
	b = codec.AppendUvarints(b, uint64(s.Len()))
	for _, l := range s.All() {
		b = codec.AppendBytes(codec.AppendBytes(b, l.Prefix), l.User)
		b = codec.AppendUvarints(b, l.Keys, l.Bytes, l.Rate)
	}
	return b
}

// ReadSet reads what AppendSet wrote. The set does not refer to the reader's bytes. It is nil if the reader fails.
func ReadSet(r *codec.Reader) *Set {
	n := r.Uvarint()
	if n > CountMax {
		r.Fail("%d limits", n)
	}
	var all []Limit
	for ; n > 0 && r.Err() == nil; n-- {
		l := Limit{Target: Target{Prefix: string(r.Bytes()), User: string(r.Bytes())}, Keys: r.Uvarint(), Bytes: r.Uvarint(), Rate: r.Uvarint()}
		if err := l.Check(); err != nil {
			r.Fail("%v", err)
		}
		if len(all) > 0 && all[len(all)-1].compare(l.Target) >= 0 {
			r.Fail("the limit of %v is out of order", l.Target)
		}
		all = append(all, l)
	}
	if r.Err() != nil {
		return nil
	}
	return ordered(all)
}
