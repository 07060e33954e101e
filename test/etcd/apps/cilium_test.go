package apps

import (
	"fmt"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// TestCilium makes the calls of Cilium's ClusterMesh: those of pkg/kvstore/etcdinit, and those of pkg/kvstore/etcd.go as the cluster that
// publishes its state and as a remote one. Cilium itself does not run.
func TestCilium(t *testing.T) {
	const nodes, config = "cilium/state/nodes/v1/one/", "cilium/cluster-config/one"
	c := startWithCertificates(t, "admin-one", "remote")
	admin, remote := c.connectAs("admin-one", "ca"), c.connectAs("remote", "ca")
	c.addUser(admin, user{name: "root", role: "root"})
	c.addUser(admin, user{name: "admin-one", role: "root"})
	c.addRole(admin, "remote", onPrefix(read, "cilium/.heartbeat"), onPrefix(read, "cilium/state/"), permission{kind: read, key: config})
	c.addUser(admin, user{name: "remote", role: "remote"})
	c.must(admin.AuthEnable(c.ctx()))

	// A lock shows that there is a quorum. The state has a lease.
	session, err := concurrency.NewSession(admin, concurrency.WithTTL(900))
	check(t, err)
	lock := concurrency.NewMutex(session, "cilium/.initlock/1")
	check(t, lock.Lock(c.ctx()))
	c.must(admin.Txn(c.ctx()).If(lock.IsOwner()).Then(clientv3.OpPut(config, `{"id":1}`)).Commit())
	check(t, lock.Unlock(c.ctx()))
	for i := range 5 {
		c.must(admin.Put(c.ctx(), fmt.Sprint(nodes, i), "{}", clientv3.WithLease(session.Lease())))
	}

	for _, endpoint := range endpoints {
		c.must(remote.Status(c.ctx(), endpoint))
	}
	if response, err := remote.Get(c.ctx(), config); err != nil || len(response.Kvs) != 1 {
		t.Fatalf("the configuration: %v, %v", response, err)
	}
	count, revision := listInPages(c.shell, remote, nodes)
	if count != 5 {
		t.Fatalf("listed %d nodes, want 5", count)
	}
	watch := remote.Watch(clientv3.WithRequireLeader(c.ctx()), nodes, clientv3.WithPrefix(), clientv3.WithRev(revision+1))
	check(t, session.Close())
	for count > 0 {
		response, open := <-watch
		if !open || response.Err() != nil {
			t.Fatalf("the watch ends while %d nodes are left: %v", count, response.Err())
		}
		count -= len(response.Events)
	}
	c.denied(remote.Put(c.ctx(), nodes+"0", "{}"))
	c.denied(remote.Get(c.ctx(), config+"2"))
}

func listInPages(s shell, client *clientv3.Client, prefix string) (count int, revision int64) {
	s.Helper()
	for start := prefix; ; {
		page, err := client.Get(s.ctx(), start, clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)), clientv3.WithRev(revision),
			clientv3.WithSort(clientv3.SortByKey, clientv3.SortAscend), clientv3.WithSerializable(), clientv3.WithLimit(2))
		check(s.T, err)
		count, revision = count+len(page.Kvs), page.Header.Revision
		if !page.More {
			return count, revision
		}
		start = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}
