package server

import (
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// etcd takes 128 operations by default, and a compare over any range.
func TestEtcdTxnInManyShards(t *testing.T) {
	cputest.Long(t)
	const shards = 128
	conn, ctx := startServerWith(t, shards, func(*Config) {}), t.Context()
	c := etcdClient(t, addressOf(conn))
	var puts, deletes []clientv3.Op
	for i := range shards {
		key := string([]byte{byte(i*256/shards + 1)})
		puts, deletes = append(puts, clientv3.OpPut(key, "v")), append(deletes, clientv3.OpDelete(key))
	}
	written, err := c.Txn(ctx).Then(puts...).Commit()
	if err != nil {
		t.Fatal(err)
	}
	all := clientv3.Compare(clientv3.ModRevision("\x00"), "=", written.Header.Revision).WithRange("\x00")
	if res, err := c.Txn(ctx).If(all).Then(puts[0]).Commit(); err != nil || !res.Succeeded {
		t.Fatalf("a compare over all shards: %v, %v", res, err)
	}
	succeed(c.Txn(ctx).Then(deletes...).Commit())
	for revision, want := range map[int64]int64{written.Header.Revision: shards, 0: 0} {
		if res := succeed(c.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision))); res.Count != want {
			t.Errorf("%d keys at revision %d, want %d", res.Count, revision, want)
		}
	}
}
