package etcdimport

import (
	"log/slog"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The target is down for longer than its client waits.
func TestWritesOutlastAnOutageOfTheTarget(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const timeout = 200 * time.Millisecond
	ctx, cluster := t.Context(), clustertest.Start(t, clustertest.Config{})
	c, err := client.Open(ctx, client.Options{Endpoints: cluster.Endpoints, DialTimeout: time.Minute, Timeout: timeout,
		Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	m := &importer{Config: Config{Target: bulkload.Target{Client: c}}}
	m.leases = startLeases(ctx, m.Target, newFixedSource())
	defer m.leases.stop()

	cluster.StopNode(0)
	ended := make(chan error, 3)
	go func() { ended <- m.write(ctx, []group{{{op: client.PutOp([]byte("key"), []byte("value"))}}}) }()
	go func() { ended <- m.leases.need(ctx, 1) }()
	go func() { ended <- m.leases.revoke(ctx, 2) }()
	time.Sleep(2 * timeout)
	cluster.StartNode(0)
	for range cap(ended) {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	if kv, err := cluster.Client().Get(ctx, []byte("key")); err != nil || kv.Version != 1 {
		t.Errorf("the key is %+v, %v", kv, err)
	}
}
