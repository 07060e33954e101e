package server

import (
	"errors"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/api/concurrencypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

func TestSharedLeaseControlsNoOtherKey(t *testing.T) {
	t.Parallel()
	ctx, etcd := t.Context(), startEtcd(t, 4)
	native := succeed(client.Open(ctx, client.Options{Endpoints: etcd.Endpoints()}))
	defer native.Close()
	logins := []client.BatchOp{client.PutOp([]byte("ada"), nil), client.PutOp([]byte("bob"), nil)}
	succeed(native.Batch(ctx, client.BatchRequest{Then: logins}, client.WithTTL(time.Hour)))
	id := succeed(native.Get(ctx, []byte("ada"))).Lease
	byID, etcdID := client.WithLease(id), clientv3.LeaseID(id)
	withID := clientv3.WithLease(etcdID)

	lock := &concurrencypb.LockRequest{Name: []byte("lock"), Lease: int64(id)}
	_, multiErrs := native.MultiPut(ctx, []client.KeyValue{{Key: []byte("eve")}}, byID)
	for refusal, errs := range map[error][]error{
		sharedlease.ErrControl: {native.Revoke(ctx, id), errorOf(native.KeepAlive(ctx, id)),
			errorOf(etcd.Revoke(ctx, etcdID)), errorOf(etcd.KeepAliveOnce(ctx, etcdID))},
		sharedlease.ErrAttach: {errorOf(native.Put(ctx, []byte("eve"), nil, byID)), errors.Join(multiErrs...),
			errorOf(etcd.Put(ctx, "eve", "", withID)),
			errorOf(etcd.Txn(ctx).Then(clientv3.OpPut("eve", "", withID)).Commit()),
			errorOf(concurrencypb.NewLockClient(etcd.ActiveConnection()).Lock(ctx, lock))},
		sharedlease.ErrReserved: {errorOf(native.Grant(ctx, time.Hour, client.WithLease(id^1)))},
	} {
		for i, err := range errs {
			if err == nil || !strings.Contains(err.Error(), refusal.Error()) {
				t.Errorf("call %d returns %v, want %v", i, err, refusal)
			}
		}
	}

	// A key may keep its lease.
	succeed(native.Put(ctx, []byte("ada"), []byte("1"), byID))
	succeed(etcd.Put(ctx, "ada", "2", withID))
	succeed(etcd.Put(ctx, "ada", "3", clientv3.WithIgnoreLease()))
	exists := clientv3.Compare(clientv3.Version("eve"), ">", 0)
	succeed(etcd.Txn(ctx).If(exists).Then(clientv3.OpPut("eve", "", withID)).Commit())
	if left := succeed(etcd.TimeToLive(ctx, etcdID, clientv3.WithAttachedKeys())); len(left.Keys) != 2 {
		t.Errorf("the lease has the keys %s", left.Keys)
	}

	// As a restore does.
	succeed(native.AskLessor(ctx, shard.KindKeepAlive, shard.LeaseRequest{IDs: []shard.LeaseID{id}, Ownerless: true}))
	succeed(native.AskLessor(ctx, shard.KindRevoke, shard.LeaseRequest{ID: id, Ownerless: true}))
	succeed(native.AskLessor(ctx, shard.KindGrant, shard.LeaseRequest{ID: id, TTL: time.Hour, Ownerless: true}))
}
