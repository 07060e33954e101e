package client_test

import (
	"errors"
	"testing"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

func TestCompactionHidesReplacedValues(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{})
	c, ctx, key, quiet := cluster.Client(), t.Context(), []byte("k"), []byte("quiet")
	open := must(c.Watch(ctx, client.WatchOptions{Key: key})) // keeps the events in the node's memory
	defer open.Close()
	secret := must(c.Put(ctx, key, []byte("secret")))
	compacted := must(c.Put(ctx, key, []byte("redacted")))
	check(c.Compact(ctx, compacted))
	later := must(c.Put(ctx, quiet, nil))

	firstEvent := func(o client.WatchOptions) (client.Revision, error) {
		w := must(c.Watch(ctx, o))
		defer w.Close()
		res, err := w.Next()
		if err != nil {
			return 0, err
		}
		return res.Events[0].Revision, nil
	}
	refused := func(name string, _ any, err error) {
		t.Helper()
		if !errors.Is(err, client.ErrCompacted) {
			t.Errorf("%s: %v", name, err)
		}
	}
	kv, err := c.GetAt(ctx, key, secret)
	refused("get", kv, err)
	kv, err = c.Get(ctx, key, client.AtRevision(secret), client.AnyReplica())
	refused("get at any replica", kv, err)
	rows, _, err := c.ScanPage(ctx, client.ScanOptions{Revision: secret})
	refused("scan", rows, err)
	for range 2 { // from memory, and from the disk
		at, err := firstEvent(client.WatchOptions{Key: key, From: secret})
		refused("watch", at, err)
		at, err = firstEvent(client.WatchOptions{Key: key, From: compacted, Previous: true})
		refused("watch with previous values", at, err)
		if at, err := firstEvent(client.WatchOptions{Key: key, From: compacted}); at != compacted {
			t.Errorf("a watch from the compacted revision begins with %d: %v", at, err)
		}
		if at, err := firstEvent(client.WatchOptions{Key: quiet, From: 1}); at != later {
			t.Errorf("a watch that has missed nothing begins with %d: %v", at, err)
		}
		open.Close()
	}
	page := must(c.History(ctx, key, client.HistoryOptions{}))
	if len(page.Versions) != 1 || page.Versions[0].Revision != compacted || page.Compacted != compacted {
		t.Errorf("the history is %+v", page)
	}

	dialer := router.NewGRPCDialer(insecure.NewCredentials(), api.ForBackup())
	backup := must(client.Open(ctx, client.Options{Endpoints: cluster.Endpoints, Dialer: dialer}))
	defer backup.Close()
	must(backup.GetAt(ctx, key, secret))
	w := must(backup.Watch(ctx, client.WatchOptions{From: secret}))
	if res := must(w.Next()); res.Events[0].Revision != secret {
		t.Errorf("a backup's watch begins with %+v", res)
	}
}
