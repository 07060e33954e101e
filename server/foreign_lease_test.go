package server

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/internal/testkit/cputest"
	"github.com/kiloraft/kiloraft/server/etcdapi/concurrencypb"
)

// leaseUser is one user on both protocols.
type leaseUser struct {
	etcd   *clientv3.Client
	native *client.Client
}

// Package shard/lessor tests the rules. Here the user has to reach the lessor, by each protocol.
func TestForeignLease(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, open := t.Context(), startEtcd(t, 4)
	finalizeSingleNode(ctx, open.ActiveConnection())
	ok := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	grant := func(c *clientv3.Client, keys ...string) clientv3.LeaseID {
		t.Helper()
		id := succeed(c.Grant(ctx, 600)).ID
		for _, key := range keys {
			ok(c.Put(ctx, key, "", clientv3.WithLease(id)))
		}
		return id
	}
	earlier, earlierWithSecret := grant(open, "app/earlier"), grant(open, "app/other", "secret")
	ok(open.RoleAdd(ctx, "app"))
	ok(open.RoleGrantPermission(ctx, "app", "app/", "app0", clientv3.PermissionType(clientv3.PermReadWrite)))
	users := map[string]leaseUser{}
	for name, role := range map[string]string{"root": "root", "alice": "app", "bob": "app"} {
		ok(open.UserAdd(ctx, name, "password"))
		ok(open.UserGrantRole(ctx, name, role))
		users[name] = leaseUser{}
	}
	ok(open.AuthEnable(ctx))
	for name := range users {
		u := leaseUser{
			succeed(clientv3.New(clientv3.Config{Endpoints: open.Endpoints(), Username: name, Password: "password", Logger: zap.NewNop()})),
			succeed(client.Open(ctx, client.Options{Endpoints: open.Endpoints(), User: name, Password: "password"})),
		}
		t.Cleanup(func() { _, _ = u.etcd.Close(), u.native.Close() })
		users[name] = u
	}
	root, alice, bob := users["root"], users["alice"], users["bob"]

	denied := func(what string, etcdErr, nativeErr error) {
		t.Helper()
		if !errors.Is(etcdErr, rpctypes.ErrPermissionDenied) || !errors.Is(nativeErr, client.ErrDenied) {
			t.Errorf("%s: by etcd's API %v, natively %v", what, etcdErr, nativeErr)
		}
	}
	revoke := func(u leaseUser, id clientv3.LeaseID) (etcdErr, nativeErr error) {
		_, etcdErr = u.etcd.Revoke(ctx, id)
		return etcdErr, u.native.Revoke(ctx, client.LeaseID(id))
	}
	listKeys := func(u leaseUser, id clientv3.LeaseID) (etcdErr, nativeErr error) {
		_, etcdErr = u.etcd.TimeToLive(ctx, id, clientv3.WithAttachedKeys())
		for _, nativeErr = range u.native.LeaseKeys(ctx, client.LeaseID(id)) {
		}
		return etcdErr, nativeErr
	}
	keepAlive := func(u leaseUser, id clientv3.LeaseID) (etcdErr, nativeErr error) {
		_, etcdErr = u.etcd.KeepAliveOnce(ctx, id)
		_, nativeErr = u.native.KeepAlive(ctx, client.LeaseID(id))
		return etcdErr, nativeErr
	}

	lock := succeed(concurrencypb.NewLockClient(alice.etcd.ActiveConnection()).Lock(ctx, &concurrencypb.LockRequest{Name: []byte("app/lock")}))
	for grantedBy, id := range map[string]clientv3.LeaseID{
		"etcd's API":          grant(alice.etcd, "app/key"),
		"the native protocol": clientv3.LeaseID(succeed(alice.native.Grant(ctx, time.Hour)).ID),
		"the service Lock":    clientv3.LeaseID(succeed(alice.etcd.Get(ctx, string(lock.Key))).Kvs[0].Lease),
	} {
		etcdErr, nativeErr := revoke(bob, id)
		denied(grantedBy+": a foreign revoke", etcdErr, nativeErr)
		etcdErr, nativeErr = listKeys(bob, id)
		denied(grantedBy+": the keys of a foreign lease", etcdErr, nativeErr)
		if etcdErr, nativeErr = keepAlive(bob, id); !errors.Is(etcdErr, rpctypes.ErrLeaseNotFound) || !errors.Is(nativeErr, client.ErrLeaseNotFound) {
			t.Errorf("%s: a foreign keep-alive: %v, %v", grantedBy, etcdErr, nativeErr)
		}
		if err := bob.native.Revoke(auth.OnBehalfOf(ctx, auth.NewView(&auth.Policy{Users: []auth.User{{Name: "alice"}}}).Rights("alice")), client.LeaseID(id)); err == nil {
			t.Errorf("%s: a client has named a user", grantedBy)
		}
		ok(bob.etcd.TimeToLive(ctx, id))
		ok(bob.etcd.Put(ctx, "app/attached", "", clientv3.WithLease(id)))
		ok(nil, errors.Join(errors.Join(keepAlive(alice, id)), errors.Join(keepAlive(root, id)), errors.Join(listKeys(alice, id))))

		ok(root.etcd.Put(ctx, "hidden", "", clientv3.WithLease(id)))
		listed := succeed(alice.etcd.TimeToLive(ctx, id, clientv3.WithAttachedKeys())).Keys
		for key, err := range alice.native.LeaseKeys(ctx, client.LeaseID(id)) {
			ok(nil, err)
			listed = append(listed, key)
		}
		text := fmt.Sprintf("%s", listed)
		if strings.Contains(text, "hidden") || strings.Count(text, "app/attached") != 2 {
			t.Errorf("%s: beside a key that the owner may not read, both protocols list %s", grantedBy, text)
		}
		ok(alice.etcd.Txn(ctx).Then(clientv3.OpPut("app/further", "", clientv3.WithLease(id))).Commit())
		ok(nil, errors.Join(keepAlive(alice, id)))
		ok(alice.etcd.Revoke(ctx, id))
	}

	_, etcdErr := bob.etcd.Leases(ctx)
	for _, nativeErr := range bob.native.Leases(ctx) {
		denied("the list of leases", etcdErr, nativeErr)
	}

	ok(nil, errors.Join(keepAlive(bob, earlierWithSecret)))
	ok(bob.etcd.Revoke(ctx, earlierWithSecret))
	ok(bob.etcd.Put(ctx, "app/other", "", clientv3.WithLease(earlierWithSecret)))
	ok(nil, bob.native.Revoke(ctx, client.LeaseID(earlierWithSecret)))
	left := succeed(root.etcd.TimeToLive(ctx, earlierWithSecret, clientv3.WithAttachedKeys())).Keys
	if fmt.Sprintf("%s", left) != "[secret]" {
		t.Errorf("a revoke without an owner has left the keys %s", left)
	}
	etcdErr, nativeErr := revoke(bob, earlierWithSecret)
	denied("a revoke without an owner, and without the right to any key", etcdErr, nativeErr)
	ok(bob.etcd.Revoke(ctx, earlier))
	ok(nil, root.native.Revoke(ctx, client.LeaseID(earlierWithSecret)))

	session := succeed(concurrency.NewSession(bob.etcd))
	ok(nil, errors.Join(concurrency.NewMutex(session, "app/lock").Lock(ctx), concurrency.NewElection(session, "app/leader").Campaign(ctx, "bob"), session.Close()))
	if left := succeed(root.etcd.Get(ctx, "", clientv3.WithPrefix())); left.Count != 0 {
		t.Errorf("keys have outlived their leases: %v", left.Kvs)
	}
}
