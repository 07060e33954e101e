package syntax

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/shard"
)

// zeroByte is the first of all keys. As the end of a permission it means that there is no end.
var zeroByte = []byte{0}

// The kinds of a Permission.
const (
	OneKey  = "key"
	Prefix  = "prefix"
	Range   = "range"
	FromKey = "from-key"
	AllKeys = "all"
)

// Permission is a permission as JSON. Its keys are written as commands take them.
type Permission struct {
	Access string `json:"access,omitempty"` // "read", "write" or "readwrite"; a revocation has none
	Kind   string `json:"kind"`             // one of the kinds above
	Key    string `json:"key"`
	End    string `json:"end,omitempty"` // of a range; it is not part of it
}

// PermissionOf returns a permission of etcd's notation in the form in which it was probably granted.
func PermissionOf(p *authpb.Permission) Permission {
	r := Permission{Access: strings.ToLower(p.PermType.String()), Key: shard.FormatUserKey(p.Key)}
	switch endless := bytes.Equal(p.RangeEnd, zeroByte); {
	case len(p.RangeEnd) == 0:
		r.Kind = OneKey
	case endless && bytes.Compare(p.Key, zeroByte) <= 0:
		r.Kind, r.Key = AllKeys, ""
	case endless:
		r.Kind = FromKey
	case bytes.Equal(p.RangeEnd, client.PrefixEnd(p.Key)):
		r.Kind = Prefix
	default:
		r.Kind, r.End = Range, shard.FormatUserKey(p.RangeEnd)
	}
	return r
}

// Text returns the keys in words.
func (r Permission) Text() string {
	key := `"` + r.Key + `"`
	switch r.Kind {
	case OneKey:
		return "the key " + key
	case Prefix:
		return "the keys with the prefix " + key
	case FromKey:
		return "the keys from " + key + " on"
	case Range:
		return "the keys from " + key + ` up to, but not including, "` + r.End + `"`
	}
	return "all keys"
}

// Keys returns the keys in etcd's notation, without the access. An empty Key is the first of all keys.
func (r Permission) Keys() (p *authpb.Permission, err error) {
	p = &authpb.Permission{}
	if p.Key, err = shard.ParseUserKey(r.Key); err != nil {
		return nil, err
	}
	switch {
	case r.Kind == Range:
		if p.RangeEnd, err = shard.ParseUserKey(r.End); err != nil {
			return nil, err
		}
	case r.Kind == Prefix && len(client.PrefixEnd(p.Key)) > 0:
		p.RangeEnd = client.PrefixEnd(p.Key)
	case r.Kind != OneKey:
		p.RangeEnd = zeroByte
	}
	if len(p.Key) == 0 {
		p.Key = zeroByte
	}
	if r.Kind == Range && !bytes.Equal(p.RangeEnd, zeroByte) && bytes.Compare(p.Key, p.RangeEnd) >= 0 {
		return nil, errors.New("the range is empty: END must be after KEY")
	}
	return p, nil
}

// ParsePrivilege is auth.ParsePrivilege for a name as people type it.
func ParsePrivilege(text string) (auth.Privileges, error) {
	return auth.ParsePrivilege(strings.ToLower(input.Clean(text)))
}

// ParseAccess also takes read-write, read_write, rw and the like.
func ParseAccess(text string) (authpb.Permission_Type, error) {
	switch strings.NewReplacer("-", "", "_", "", ",", "", "+", "", "/", "").Replace(strings.ToLower(input.Clean(text))) {
	case "read", "readonly", "r", "ro":
		return authpb.Permission_READ, nil
	case "write", "writeonly", "w":
		return authpb.Permission_WRITE, nil
	case "readwrite", "rw":
		return authpb.Permission_READWRITE, nil
	}
	return 0, fmt.Errorf("it is %q and must be read, write or readwrite", text)
}
