package etcdsnapshot

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"
)

// Auth is the users and roles of a snapshot. etcd keeps nothing about tokens in its database.
type Auth struct {
	Enabled  bool
	Revision uint64
	Users    []*authpb.User // by name; with the hashes of their passwords, and sorted roles
	Roles    []*authpb.Role // by name; with permissions sorted by key
}

// Auth reads the users and roles. The caller owns them.
func (r *Reader) Auth() (a Auth, err error) {
	err = r.db.walk(r.buckets[authBucket], func(state record) error {
		switch {
		case string(state.key) == authEnabledKey:
			a.Enabled = string(state.value) == authEnabled
		case string(state.key) == authRevisionKey && len(state.value) == 8:
			a.Revision = binary.BigEndian.Uint64(state.value)
		}
		return nil
	})
	if err != nil {
		return a, err
	}
	if a.Users, err = readNamed[authpb.User](r.db, r.buckets[userBucket], "user"); err != nil {
		return a, err
	}
	a.Roles, err = readNamed[authpb.Role](r.db, r.buckets[roleBucket], "role")
	return a, err
}

// named is a user or a role. Its name is its key.
type named interface {
	proto.Message
	GetName() []byte
}

// readNamed reads all records of a bucket, which may be nil.
func readNamed[T any, P interface {
	*T
	named
}](db *database, bucket *tree, what string) (all []P, err error) {
	err = db.walk(bucket, func(r record) error {
		decoded := P(new(T))
		if proto.Unmarshal(r.value, decoded) != nil || !bytes.Equal(decoded.GetName(), r.key) {
			return damaged("the record of the %s %.64q is malformed", what, r.key)
		}
		all = append(all, decoded)
		return nil
	})
	return all, err
}

// SetAuth sets the users and roles, which the Writer keeps. Without the call there are none, and authentication is off.
func (w *Writer) SetAuth(a Auth) { w.auth = a }

func (w *Writer) fillAuth(_ context.Context, t *treeWriter) error {
	if w.auth.Enabled {
		if err := t.put([]byte(authEnabledKey), []byte(authEnabled)); err != nil {
			return err
		}
	}
	if w.auth.Revision == 0 {
		return nil
	}
	return t.put([]byte(authRevisionKey), binary.BigEndian.AppendUint64(nil, w.auth.Revision))
}

func (w *Writer) fillUsers(_ context.Context, t *treeWriter) error { return putNamed(t, w.auth.Users) }
func (w *Writer) fillRoles(_ context.Context, t *treeWriter) error { return putNamed(t, w.auth.Roles) }

func putNamed[P named](t *treeWriter, records []P) error {
	for _, r := range slices.SortedFunc(slices.Values(records), func(a, b P) int { return bytes.Compare(a.GetName(), b.GetName()) }) {
		value, err := proto.Marshal(r)
		if err == nil {
			err = t.put(r.GetName(), value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
