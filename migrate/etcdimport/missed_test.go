package etcdimport

import (
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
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

func TestAnImportEndsOnlyAfterAQuietPeriod(t *testing.T) {
	for name, c := range map[string]struct {
		period       time.Duration
		clientWrites bool // when the import has begun to wait
	}{
		"a client writes seldom":         {period: time.Hour, clientWrites: true},
		"a client has only just stopped": {period: 50 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			test, cluster := newImportTest(t), clustertest.Start(t, clustertest.Config{})
			etcd, err := clientv3.New(clientv3.Config{Endpoints: cluster.Endpoints, Logger: zap.NewNop()})
			if err != nil {
				t.Fatal(err)
			}
			defer etcd.Close()
			var lastWrite time.Time
			put := func() {
				lastWrite = time.Now()
				if _, err := etcd.Put(t.Context(), "key", ""); err != nil {
					t.Error(err)
				}
			}
			put()
			finish := make(chan struct{})
			stopClients := sync.OnceFunc(func() { put(); close(finish) })
			test.SkipUsers, test.QuietPeriod = true, c.period
			test.Progress = func(p Progress) {
				switch {
				case p.Phase == CaughtUp:
					stopClients()
				case p.Phase == AwaitingQuiet && c.clientWrites:
					put()
				}
			}
			source := &running{client: etcd, conn: etcd.ActiveConnection(), timeout: time.Minute}
			r, err := fromRunning(t.Context(), test.Config, source, finish)
			if err != nil || r.ClientsWrote != c.clientWrites {
				t.Fatalf("%+v, %v", r, err)
			}
			if quiet := time.Since(lastWrite); !r.ClientsWrote && quiet < c.period {
				t.Errorf("the import has ended %v after a write", quiet)
			}
		})
	}
}
