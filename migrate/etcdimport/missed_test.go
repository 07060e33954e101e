package etcdimport

import (
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// A node stands in for etcd here, because it serves the same API.
func TestOnlyExpiriesMayBeMissed(t *testing.T) {
	t.Parallel()
	ctx, cluster := t.Context(), clustertest.Start(t, clustertest.Config{})
	conn, err := grpc.NewClient(cluster.Endpoints[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c, source := cluster.Client(), running{conn: conn, timeout: time.Minute}
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, after := range []string{"nothing", "a put", "a delete"} {
		lease, err := c.Grant(ctx, time.Hour)
		check(nil, err)
		check(c.Put(ctx, []byte("leased"), nil, client.WithLease(lease.ID)))
		imported, err := c.Put(ctx, []byte("plain"), nil)
		check(nil, err)
		check(nil, c.Revoke(ctx, lease.ID))
		switch after {
		case "a put":
			check(c.Put(ctx, []byte("plain"), nil))
		case "a delete":
			check(c.Delete(ctx, []byte("plain")))
		}
		newest, err := source.revision(ctx)
		check(nil, err)
		if got := source.onlyExpiries(ctx, int64(imported), newest); got != (after == "nothing") {
			t.Errorf("the end of a lease, and %s: %v", after, got)
		}
	}
}
