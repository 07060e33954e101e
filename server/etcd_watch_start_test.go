package server_test

import (
	"context"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestNativeReadHasTheWritesBeforeAnEtcdWatch(t *testing.T) {
	cputest.Long(t)
	var writers sync.WaitGroup
	defer writers.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cluster := clustertest.Start(t, clustertest.Config{Nodes: 3})
	native, key := cluster.Client(), []byte("k")
	etcd, err := clientv3.New(clientv3.Config{Endpoints: cluster.Endpoints[:1], Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer etcd.Close()
	if _, err := native.Put(ctx, key, nil); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		writers.Go(func() {
			for ctx.Err() == nil {
				_, _ = native.Put(ctx, key, nil)
			}
		})
	}
	for try := range 300 {
		if try == 100 { // later watches join its group
			go func() {
				for range etcd.Watch(ctx, "k") {
				}
			}()
		}
		watching, stop := context.WithCancel(ctx)
		start := (<-etcd.Watch(watching, "k", clientv3.WithCreatedNotify())).Header.GetRevision()
		got, err := native.Get(ctx, key)
		if stop(); err != nil {
			t.Fatal(err)
		}
		before, err := etcd.Get(ctx, "k", clientv3.WithRev(start))
		if err != nil {
			t.Fatal(err)
		}
		if written := before.Kvs[0].ModRevision; int64(got.Revision) < written {
			t.Fatalf("try %d: the watch begins after %d, and the read lacks revision %d", try, start, written)
		}
	}
}
