package server_test

import (
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestFirstPutWaitsWhileALoneNodeListens(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := clustertest.New(t, clustertest.Config{Change: func(cfg *server.Config) { cfg.InitAlone = true }})
	c.StartNode(0)
	etcd, err := clientv3.New(clientv3.Config{Endpoints: c.Endpoints, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer etcd.Close()
	if r, err := etcd.Put(t.Context(), "k", "v", clientv3.WithPrevKV()); err != nil || r.PrevKv != nil {
		t.Fatalf("got %v, %v", r, err)
	}
}
