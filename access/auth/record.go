package auth

import (
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// RecordBytesMax bounds the encoding of a policy. Every node reads it whole after every change.
const RecordBytesMax = 1 << 20

const (
	recordFormat     = 1
	privilegesFormat = 2 // the name of each role is followed by its privileges; since cluster version 16
)

// ErrTooLarge refuses a policy whose encoding is above RecordBytesMax.
var ErrTooLarge = status.Error(codes.FailedPrecondition,
	"kiloraft: users and roles together have at most 1 MiB; delete some, or grant a prefix instead of single keys")

// Encode returns the policy's record, or ErrTooLarge.
func (p *Policy) Encode() ([]byte, error) {
	b := p.encode()
	if len(b) > RecordBytesMax {
		return nil, ErrTooLarge
	}
	return b, nil
}

func (p *Policy) encode() []byte {
	format := byte(recordFormat)
	if p.HasPrivileges() {
		format = privilegesFormat
	}
	b := codec.AppendUvarints([]byte{format}, p.Revision)
	b = codec.AppendBytes(b, p.TokenKey)
	b = codec.AppendUvarints(b, uint64(len(p.Roles)))
	for _, r := range p.Roles {
		b = codec.AppendBytes(b, r.Name)
		if format == privilegesFormat {
			b = append(b, byte(r.Privileges))
		}
		b = codec.AppendUvarints(b, uint64(len(r.Permissions)))
		for _, permission := range r.Permissions {
			b = codec.AppendBytes(codec.AppendBytes(append(b, byte(permission.Access)), permission.Key), permission.RangeEnd)
		}
	}
	b = codec.AppendUvarints(b, uint64(len(p.Users)))
	for _, u := range p.Users {
		var flags byte
		if u.NoPassword {
			flags = flagNoPassword
		}
		if u.PasswordRevision != 0 {
			flags |= flagPasswordRevision
		}
		b = u.appendPasswordRevision(codec.AppendBytes(append(codec.AppendBytes(b, u.Name), flags), u.PasswordHash))
		b = codec.AppendUvarints(b, uint64(len(u.Roles)))
		for _, role := range u.Roles {
			b = codec.AppendBytes(b, role)
		}
	}
	return p.appendRevocations(b)
}

// The flags of a user.
const (
	flagNoPassword       = 1
	flagPasswordRevision = 2 // it follows the hash; since cluster version 8
)

func (u *User) appendPasswordRevision(b []byte) []byte {
	if u.PasswordRevision == 0 {
		return b
	}
	return codec.AppendUvarints(b, u.PasswordRevision)
}

// DecodePolicy decodes a record. The policy refers to it.
//
// The decoder makes the changes that lead to the policy. So it accepts only what these can produce.
func DecodePolicy(record []byte) (*Policy, error) {
	r, p := codec.NewReader(record), &Policy{}
	must := func(err error) {
		if err != nil {
			r.Fail("%s", status.Convert(err).Message())
		}
	}
	hasPrivileges := r.Format(recordFormat, privilegesFormat) == privilegesFormat
	revision, tokenKey := r.Uvarint(), r.Bytes()
	for roles := r.Uvarint(); roles > 0 && r.Err() == nil; roles-- {
		name := string(r.Bytes())
		must(p.AddRole(name))
		if hasPrivileges {
			must(p.GrantPrivileges(name, Privileges(r.Byte())))
		}
		for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
			must(p.GrantPermission(name, Permission{Access: Access(r.Byte()), Key: r.Bytes(), RangeEnd: r.Bytes()}))
		}
	}
	for users := r.Uvarint(); users > 0 && r.Err() == nil; users-- {
		name, flags, hash := string(r.Bytes()), r.Byte(), r.Bytes()
		if flags&^(flagNoPassword|flagPasswordRevision) != 0 {
			r.Fail("a user has the flags %#x", flags)
		}
		must(p.AddUser(name, hash, flags&flagNoPassword != 0))
		if flags&flagPasswordRevision != 0 && r.Err() == nil {
			p.User(name).PasswordRevision = r.Uvarint()
		}
		for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
			must(p.GrantRole(name, string(r.Bytes())))
		}
	}
	p.readRevocations(&r)
	switch len(tokenKey) {
	case 0:
	case TokenKeyBytes:
		must(p.Enable(tokenKey))
	default:
		r.Fail("the token key has %d bytes", len(tokenKey))
	}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("the record of users and roles: %w", err)
	}
	p.Revision = revision
	return p, nil
}
