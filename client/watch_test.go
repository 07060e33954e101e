package client_test

import (
	"context"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestWatchFromNowAndALaterReadLeaveNoWriteOut(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{Nodes: 3, Shards: 2})
	watcher, reader, writer, key := cluster.Client(), cluster.Client(), cluster.Client(), []byte("k")
	must(writer.Put(t.Context(), key, nil))
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	defer func() { stop(); <-stopped }()
	go func() {
		defer close(stopped)
		for ctx.Err() == nil {
			_, _ = writer.Put(ctx, key, nil) // the check below needs no particular put
		}
	}()
	for range 300 {
		w := must(watcher.Watch(ctx, client.WatchOptions{}))
		rows, _, err := reader.ScanPage(ctx, client.ScanOptions{Start: key, End: client.PrefixEnd(key)})
		check(err)
		if before := must(reader.GetAt(ctx, key, w.From()-1)); rows[0].Revision < before.Revision {
			t.Fatalf("a scan returns revision %d, the watch begins at %d, and revision %d is in neither",
				rows[0].Revision, w.From(), before.Revision)
		}
		w.Close()
	}
}
