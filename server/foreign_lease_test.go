package server

import (
	"errors"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/api/concurrencypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// leaseUser is one user on both protocols.
type leaseUser struct {
	etcd   *clientv3.Client
	native *client.Client
}

// Package replica/lessor tests the rules. Here the user has to reach the lessor, by each protocol.
func TestForeignLease(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, open := t.Context(), startEtcd(t, 4)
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
	ok(open.RoleAdd(ctx, "other"))
	ok(open.RoleGrantPermission(ctx, "other", "other/", "other0", clientv3.PermissionType(clientv3.PermReadWrite)))
	users := map[string]leaseUser{}
	for name, role := range map[string]string{"root": "root", "alice": "app", "bob": "app", "eve": "other"} {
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
	root, alice, bob, eve := users["root"], users["alice"], users["bob"], users["eve"]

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

	attach := func(u leaseUser, id clientv3.LeaseID, key string) (etcdErr, nativeErr error) {
		_, etcdErr = u.etcd.Put(ctx, key, "", clientv3.WithLease(id))
		_, nativeErr = u.native.Put(ctx, []byte(key), nil, client.WithLease(client.LeaseID(id)))
		return etcdErr, nativeErr
	}
	expectLockedOut := func(what string, u leaseUser, id clientv3.LeaseID, key string) {
		t.Helper()
		for name, use := range map[string]func(leaseUser, clientv3.LeaseID) (error, error){
			"revoke": revoke, "keys": listKeys, "keep-alive": keepAlive,
			"put": func(u leaseUser, id clientv3.LeaseID) (error, error) { return attach(u, id, key) },
			"transaction": func(u leaseUser, id clientv3.LeaseID) (etcdErr, nativeErr error) {
				inner := clientv3.OpTxn(nil, nil, []clientv3.Op{clientv3.OpPut(key, "", clientv3.WithLease(id))})
				_, etcdErr = u.etcd.Txn(ctx).Then(inner).Commit()
				lease := client.WithLease(client.LeaseID(id))
				_, nativeErr = u.native.CompareAndSwap(ctx, []byte(key), client.IfAbsent(), nil, lease)
				return etcdErr, nativeErr
			},
		} {
			etcdErr, nativeErr := use(u, id)
			denied(what+": "+name, etcdErr, nativeErr)
		}
		// The leader sees all leases of only some of these.
		leased, plain := clientv3.OpPut(key, "", clientv3.WithLease(id)), clientv3.OpPut(key, "")
		holds := clientv3.Compare(clientv3.Version(key), ">", -1)
		fails := clientv3.Compare(clientv3.Version(key), "<", 0)
		for name, txn := range map[string]clientv3.Txn{
			"the branch is taken":    u.etcd.Txn(ctx).If(holds).Then(leased),
			"both branches":          u.etcd.Txn(ctx).If(fails).Then(leased).Else(leased),
			"the other one reads":    u.etcd.Txn(ctx).If(fails).Then(leased).Else(clientv3.OpGet(key)),
			"the other one is empty": u.etcd.Txn(ctx).If(holds).Else(leased),
			"the other one writes":   u.etcd.Txn(ctx).If(holds).Then(plain).Else(leased),
		} {
			if _, err := txn.Commit(); !errors.Is(err, rpctypes.ErrPermissionDenied) {
				t.Errorf("%s: %s: %v", what, name, err)
			}
		}
		elections := concurrencypb.NewElectionClient(u.etcd.ActiveConnection())
		_, campaignErr := elections.Campaign(ctx, &concurrencypb.CampaignRequest{Name: []byte(key), Lease: int64(id)})
		leader := &concurrencypb.LeaderKey{Key: []byte(key), Lease: int64(id), Rev: 1}
		_, proclaimErr := elections.Proclaim(ctx, &concurrencypb.ProclaimRequest{Leader: leader})
		_, previousErr := u.etcd.Put(ctx, key, "", clientv3.WithLease(id), clientv3.WithPrevKV())
		for _, err := range []error{campaignErr, proclaimErr, previousErr} {
			if rpctypes.Error(err) != rpctypes.ErrPermissionDenied {
				t.Errorf("%s: %v, %v, %v", what, campaignErr, proclaimErr, previousErr)
			}
		}
		locks := concurrencypb.NewLockClient(u.etcd.ActiveConnection())
		_, err := locks.Lock(ctx, &concurrencypb.LockRequest{Name: []byte(key), Lease: int64(id)})
		if rpctypes.Error(err) != rpctypes.ErrPermissionDenied || succeed(u.etcd.TimeToLive(ctx, id)).TTL <= 0 {
			t.Errorf("%s: a lock returns %v, or the lease seems to have ended", what, err)
		}
	}

	expectLockedOut("a lease with a key of nobody", alice, earlierWithSecret, "app/other")
	_, etcdErr := bob.etcd.Leases(ctx)
	for _, nativeErr := range bob.native.Leases(ctx) {
		denied("the list of leases", etcdErr, nativeErr)
	}
	ok(nil, root.native.Revoke(ctx, client.LeaseID(earlierWithSecret)))
	ok(bob.etcd.Leases(ctx))

	lock := succeed(concurrencypb.NewLockClient(alice.etcd.ActiveConnection()).Lock(ctx, &concurrencypb.LockRequest{Name: []byte("app/lock")}))
	native := succeed(alice.native.Grant(ctx, time.Hour)).ID
	ok(alice.native.Put(ctx, []byte("app/native"), nil, client.WithLease(native)))
	for grantedBy, id := range map[string]clientv3.LeaseID{
		"nobody":              earlier,
		"etcd's API":          grant(alice.etcd, "app/key"),
		"the native protocol": clientv3.LeaseID(native),
		"the service Lock":    clientv3.LeaseID(succeed(alice.etcd.Get(ctx, string(lock.Key))).Kvs[0].Lease),
	} {
		expectLockedOut(grantedBy+", another tenant", eve, id, "other/key")
		if err := eve.native.Revoke(auth.OnBehalfOf(ctx, auth.NewView(&auth.Policy{Users: []auth.User{{Name: "alice"}}}).Rights("alice")), client.LeaseID(id)); err == nil {
			t.Errorf("%s: a client has named a user", grantedBy)
		}
		for _, u := range []leaseUser{alice, bob, root} {
			ok(nil, errors.Join(attach(u, id, "app/attached")))
			ok(nil, errors.Join(errors.Join(keepAlive(u, id)), errors.Join(listKeys(u, id))))
		}
		ok(root.etcd.Put(ctx, "hidden", "", clientv3.WithLease(id)))
		expectLockedOut(grantedBy+", beside root's key", alice, id, "app/further")
		ok(root.etcd.Delete(ctx, "hidden"))
		ok(bob.etcd.Revoke(ctx, id))
	}

	// A session that is denied ends alone, although its keep-alives share a command with those of others.
	lost, kept := succeed(bob.native.NewSession(ctx, 3*time.Second)), succeed(bob.native.NewSession(ctx, 3*time.Second))
	ok(root.native.Put(ctx, []byte("hidden"), nil, client.WithLease(lost.Lease())))
	if <-lost.Done(); !errors.Is(lost.Err(), client.ErrDenied) {
		t.Errorf("the session has ended with %v", lost.Err())
	}
	ok(nil, root.native.Revoke(ctx, lost.Lease()))
	ok(nil, errors.Join(kept.Err(), kept.Close(ctx)))

	session := succeed(concurrency.NewSession(bob.etcd))
	ok(nil, errors.Join(concurrency.NewMutex(session, "app/lock").Lock(ctx), concurrency.NewElection(session, "app/leader").Campaign(ctx, "bob"), session.Close()))
	if left := succeed(root.etcd.Get(ctx, "", clientv3.WithPrefix())); left.Count != 0 {
		t.Errorf("keys have outlived their leases: %v", left.Kvs)
	}
}
