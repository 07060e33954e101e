package etcdsnapshot

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"

	"go.etcd.io/bbolt"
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
	err = guarded(func() error {
		return r.db.View(func(tx *bbolt.Tx) (err error) {
			if state := tx.Bucket(authBucket); state != nil {
				a.Enabled = bytes.Equal(state.Get(authEnabledKey), authEnabled)
				if revision := state.Get(authRevisionKey); len(revision) == 8 {
					a.Revision = binary.BigEndian.Uint64(revision)
				}
			}
			if a.Users, err = readNamed[authpb.User](tx.Bucket(userBucket), "user"); err != nil {
				return err
			}
			a.Roles, err = readNamed[authpb.Role](tx.Bucket(roleBucket), "role")
			return err
		})
	})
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
}](b *bbolt.Bucket, what string) (all []P, err error) {
	if b == nil {
		return nil, nil
	}
	err = b.ForEach(func(name, value []byte) error {
		record := P(new(T))
		if proto.Unmarshal(value, record) != nil || !bytes.Equal(record.GetName(), name) {
			return fmt.Errorf("%w: the record of the %s %.64q is malformed", ErrDamaged, what, name)
		}
		all = append(all, record)
		return nil
	})
	return all, err
}

// SetAuth sets the users and roles, which the Writer keeps. Without the call there are none, and authentication is off.
func (w *Writer) SetAuth(a Auth) { w.auth = a }

func (w *Writer) writeAuth(ctx context.Context) error {
	if w.auth.Enabled {
		if err := w.put(ctx, authBucket, authEnabledKey, authEnabled); err != nil {
			return err
		}
	}
	if w.auth.Revision > 0 {
		if err := w.put(ctx, authBucket, authRevisionKey, binary.BigEndian.AppendUint64(nil, w.auth.Revision)); err != nil {
			return err
		}
	}
	if err := writeNamed(ctx, w, userBucket, w.auth.Users); err != nil {
		return err
	}
	return writeNamed(ctx, w, roleBucket, w.auth.Roles)
}

func writeNamed[P named](ctx context.Context, w *Writer, bucket []byte, records []P) error {
	for _, record := range records {
		value, err := proto.Marshal(record)
		if err == nil {
			err = w.put(ctx, bucket, record.GetName(), value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
