package auth

// The revoked certificates travel with the users and roles, but are no part of their history or of their comparisons:
// neither a restore to an earlier time nor a standby's source gives a certificate its access back.

import (
	"slices"

	"github.com/kiloraft/kiloraft/access/revocation"
	"github.com/kiloraft/kiloraft/internal/codec"
)

// sectionRevocations precedes the list at the end of a record. An empty list has no section.
const sectionRevocations = 'R'

// SetRevocations replaces the list of revoked certificates, unless it is the same.
func (p *Policy) SetRevocations(l revocation.List) {
	if !slices.Equal(p.Revocations, l) {
		p.Revocations = l
		p.Revision++
	}
}

func (p *Policy) appendRevocations(b []byte) []byte {
	if len(p.Revocations) == 0 {
		return b
	}
	return codec.AppendBytes(append(b, sectionRevocations), revocation.AppendList(nil, p.Revocations))
}

func (p *Policy) readRevocations(r *codec.Reader) {
	if r.Len() == 0 || r.Err() != nil {
		return
	}
	r.Format(sectionRevocations)
	var err error
	if p.Revocations, err = revocation.DecodeList(r.Bytes()); err != nil {
		r.Fail("%v", err)
	}
}
