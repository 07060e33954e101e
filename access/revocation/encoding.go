package revocation

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
)

const flagExempt = 1

// AppendList appends the encoding of a list, which needs cluster version 16.
func AppendList(b []byte, l List) []byte {
	for _, e := range l {
		var flags byte
		if e.Exempt {
			flags = flagExempt
		}
		b = codec.AppendBytes(codec.AppendBytes(codec.AppendBytes(append(b, flags), e.Name), e.Serial), e.Issuer)
		b = codec.AppendUvarints(b, uint64(e.UnixNanos))
	}
	return b
}

// DecodeList decodes what AppendList has appended.
func DecodeList(encoded []byte) (l List, err error) {
	r := codec.NewReader(encoded)
	for r.Len() > 0 && r.Err() == nil {
		flags := r.Byte()
		e := Entry{Name: string(r.Bytes()), Serial: string(r.Bytes()), Issuer: string(r.Bytes()),
			UnixNanos: int64(r.Uvarint()), Exempt: flags == flagExempt}
		switch err := e.Check(); {
		case err != nil:
			r.Fail("%v", err)
		case flags&^flagExempt != 0:
			r.Fail("an entry has the flags %#x", flags)
		case len(l) == EntriesMax || (len(l) > 0 && compareKeys(l[len(l)-1], e) >= 0):
			r.Fail("entry %d is out of order, or beyond the limit", len(l))
		}
		l = append(l, e)
	}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("the list of revoked certificates: %w", err)
	}
	return l, nil
}
