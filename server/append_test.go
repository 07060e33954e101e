package server

import (
	"errors"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestAppends(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, etcd := t.Context(), startEtcd(t, 4)
	open := func(user string) *client.Client {
		options := client.Options{Endpoints: etcd.Endpoints()}
		if user != "" {
			options.User, options.Password = user, "password"
		}
		c := succeed(client.Open(ctx, options))
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	appendTo := func(c *client.Client, prefix string, opts ...client.CallOption) error {
		_, _, err := c.Append(ctx, []byte(prefix), nil, []byte("v"), opts...)
		return err
	}
	native := open("")

	t.Run("etcd's clients see ordinary keys", func(t *testing.T) {
		from := succeed(etcd.Put(ctx, "first", "")).Header.Revision
		events := etcd.Watch(t.Context(), "o/", clientv3.WithPrefix(), clientv3.WithRev(from))
		ops := []client.BatchOp{client.AddOp([]byte("\xf0n"), 1), client.AppendOp([]byte("o/"), nil, []byte("v"))}
		res := succeed(native.Batch(ctx, client.BatchRequest{Then: ops}))
		if got := (<-events).Events; len(got) != 1 || !got[0].IsCreate() || got[0].Kv.Version != 1 ||
			string(got[0].Kv.Key) != string(res.Results[1].Key) || got[0].Kv.ModRevision != int64(res.Revision) {
			t.Errorf("the watch gets %v", got)
		}
		succeed(native.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{ops[1], client.PutOp([]byte("\xf0k"), nil)}}))
		if got := succeed(etcd.Get(ctx, "o/", clientv3.WithPrefix())); got.Count != 2 || len(got.Kvs) != 2 {
			t.Errorf("a range has %v", got)
		}
	})

	t.Run("stamps from the future", func(t *testing.T) {
		// None of these is a stamp that the cluster has yet to reach.
		for _, key := range []string{"f/1", "f/2027-01-01", "f/name", "f/0000000000000000001-00000", "f/5/" +
			"0000000000000000009-00000", "f/9999999999999999999-00000"} {
			succeed(etcd.Put(ctx, key, ""))
			if err := appendTo(native, "f/"); err != nil {
				t.Errorf("beside %q: %v", key, err)
			}
		}
		imported := client.StampedKey([]byte("f/"), succeed(native.Revision(ctx))+1e9, 3, []byte("/x"))
		succeed(native.Put(ctx, imported, nil))
		op := client.AppendOp([]byte("f/"), nil, nil)
		for _, ops := range [][]client.BatchOp{{op}, {op, client.PutOp([]byte("\xf0k"), nil)},
			{client.AddOp([]byte("\xf0n"), 1), op}} {
			_, err := native.Batch(ctx, client.BatchRequest{Then: ops})
			if !errors.As(err, new(*client.InvalidError)) || !strings.Contains(err.Error(), "has not reached") {
				t.Errorf("%+v: %v", ops, err)
			}
		}
		succeed(native.Delete(ctx, imported))
		if err := appendTo(native, "f/"); err != nil {
			t.Errorf("after the delete: %v", err)
		}
	})

	t.Run("permissions and leases", func(t *testing.T) {
		succeed(etcd.RoleAdd(ctx, "app"))
		succeed(etcd.RoleGrantPermission(ctx, "app", "app/", "app0", clientv3.PermissionType(clientv3.PermWrite)))
		for name, role := range map[string]string{"root": "root", "alice": "app"} {
			succeed(etcd.UserAdd(ctx, name, "password"))
			succeed(etcd.UserGrantRole(ctx, name, role))
		}
		succeed(etcd.AuthEnable(ctx))
		root, alice := open("root"), open("alice")
		lease := succeed(alice.Grant(ctx, time.Hour)).ID
		if err := errors.Join(appendTo(alice, "app/"), appendTo(alice, "app/", client.WithLease(lease)),
			appendTo(alice, "app/", client.WithLease(lease))); err != nil {
			t.Fatal(err)
		}
		if err := appendTo(alice, "app"); !errors.Is(err, client.ErrDenied) {
			t.Errorf("outside the user's prefix: %v", err)
		}
		if err := appendTo(root, "hidden/", client.WithLease(lease)); err != nil {
			t.Fatal(err)
		}
		if err := alice.Revoke(ctx, lease); !errors.Is(err, client.ErrDenied) {
			t.Errorf("the revoke of a lease with root's key: %v", err)
		}
		if err := root.Revoke(ctx, lease); err != nil {
			t.Fatal(err)
		}
		left := succeed(root.Count(ctx, []byte("app/"), []byte("app0"), 0)) +
			succeed(root.Count(ctx, []byte("hidden/"), []byte("hidden0"), 0))
		if left != 1 {
			t.Errorf("%d keys are left of the one without a lease", left)
		}
	})
}
