package client_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// enableUsers adds root, and two users who may use the keys below app/. Their password is secret.
func enableUsers(t *testing.T, cluster *clustertest.Cluster) {
	ctx, auth := t.Context(), etcdpb.NewAuthClient(cluster.Conn())
	permission := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("app/"), RangeEnd: []byte("app0")}
	for _, name := range []string{"root", "alice", "bob"} {
		must(auth.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: name, Password: "secret"}))
		must(auth.RoleAdd(ctx, &etcdpb.AuthRoleAddRequest{Name: name}))
		must(auth.RoleGrantPermission(ctx, &etcdpb.AuthRoleGrantPermissionRequest{Name: name, Perm: permission}))
		must(auth.UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	must(auth.AuthEnable(ctx, &etcdpb.AuthEnableRequest{}))
}

func TestTTLAndListWithUsersASplitAndARestart(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, cluster := t.Context(), clustertest.Start(t, clustertest.Config{})
	enableUsers(t, cluster)
	alice, writer := cluster.ClientAs("alice", "secret"), cluster.ClientAs("alice", "secret")
	leaseOf := func(c *client.Client, key string) client.LeaseID {
		must(c.Put(ctx, []byte(key), nil, client.WithTTL(100*year))) // its lease changes a few times a year
		return must(c.Get(ctx, []byte(key))).Lease
	}
	if err := alice.Revoke(ctx, leaseOf(alice, "app/a/2")); !errors.Is(err, sharedlease.ErrControl) {
		t.Errorf("the revoke of a shared lease returns %v", err)
	}
	bobs, own := leaseOf(cluster.ClientAs("bob", "secret"), "app/a/1"), leaseOf(alice, "app/a/2")
	if shared := leaseOf(writer, "app/a/3"); own == bobs || own != shared {
		t.Errorf("bob has the lease %v, and alice's clients have %v and %v", bobs, own, shared)
	}

	const ttl = 5 * time.Second
	watcher := must(alice.Watch(ctx, client.WatchOptions{Start: []byte("app/t/"), End: []byte("app/t0"), NoPuts: true}))
	defer watcher.Close()
	for key, replacement := range map[string][]client.CallOption{"app/kept": nil, "app/longer": {client.WithTTL(year)}} {
		must(writer.Put(ctx, []byte(key), nil, client.WithTTL(client.LeaseTTLMin)))
		must(writer.Put(ctx, []byte(key), nil, replacement...))
	}
	began, ended := map[string]time.Time{}, make(chan error)
	var written client.Revision
	for i := range 10 {
		key := fmt.Sprint("app/t/", i)
		leaseOf(writer, key)
		began[key] = time.Now()
		written = must(writer.Put(ctx, []byte(key), nil, client.WithTTL(ttl)))
		time.Sleep(150 * time.Millisecond)
	}
	check(writer.Close())
	go func() { ended <- awaitExpiry(watcher, began, ttl) }()

	o := client.ListOptions{Prefix: []byte("app/"), Delimiter: []byte("/"), Limit: 2, Revision: written}
	first, resume, err := alice.ListPage(ctx, o)
	check(err)
	split := &pb.SplitShardRequest{Keys: [][]byte{[]byte("app/a/2"), []byte("app/t/5")}}
	must(pb.NewAdminClient(cluster.ConnAs("root", "secret")).SplitShard(ctx, split))
	cluster.StopNode(0)
	cluster.StartNode(0)
	if err := <-ended; err != nil {
		t.Error(err)
	}

	o.Start = resume
	second, _, err := alice.ListPage(ctx, o)
	expectChildren(t, append(first, must(second, err)...), "app/a/ app/kept app/longer app/t/")
	now, _, err := alice.ListPage(ctx, client.ListOptions{Prefix: o.Prefix, Delimiter: o.Delimiter})
	expectChildren(t, must(now, err), "app/a/ app/kept app/longer")
	if _, _, err := alice.ListPage(ctx, client.ListOptions{Delimiter: o.Delimiter}); !errors.Is(err, client.ErrDenied) {
		t.Errorf("a list beyond the user's keys: %v", err)
	}
}

// awaitExpiry returns when all keys are deleted, or one of them early.
func awaitExpiry(watcher *client.Watcher, began map[string]time.Time, ttl time.Duration) error {
	defer time.AfterFunc(time.Minute, watcher.Close).Stop()
	for len(began) > 0 {
		response, err := watcher.Next()
		if err != nil {
			return fmt.Errorf("%d keys are left: %w", len(began), err)
		}
		for _, e := range response.Events {
			if lived := time.Since(began[string(e.Key)]); lived < ttl {
				return fmt.Errorf("%s has lived for %v", e.Key, lived)
			}
			delete(began, string(e.Key))
		}
	}
	return nil
}

func expectChildren(t *testing.T, children []client.Child, want string) {
	t.Helper()
	var keys [][]byte
	for _, child := range children {
		keys = append(keys, child.Key)
	}
	if got := fmt.Sprintf("%s", keys); got != "["+want+"]" {
		t.Errorf("the children are %s, want %s", got, want)
	}
}
