package client_test

import (
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// A count asks all shards before it asks one for its second page, and a client that knows no shard yet gets the same sum.
func TestCountAsksShardsSideBySide(t *testing.T) {
	const shards, keys = 16, 160
	cluster := routertest.NewCluster(1, 1, shards)
	c, fresh := openDirect(t, cluster), openDirect(t, cluster)
	defer c.Close()
	defer fresh.Close()
	var pairs []client.KeyValue
	for i := range keys {
		pairs = append(pairs, client.KeyValue{Key: []byte{byte(i % shards * 16), 1, byte(i)}})
	}
	if _, errs := c.MultiPut(t.Context(), pairs); errs != nil {
		t.Fatal(errs)
	}
	firstPages, beforeSecond := 0, 0
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, q *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if !cmd.CountOnly {
				return shard.Response{}, false
			}
			if len(cmd.Start) <= 3 { // the start of a shard: its first page is empty
				firstPages++
				return shard.Response{ID: q.ID, Result: shard.Result{Revision: cmd.Revision, Resume: append(cmd.Start[:len(cmd.Start):len(cmd.Start)], 0, 0, 0)}}, true
			}
			if beforeSecond == 0 {
				beforeSecond = firstPages
			}
			return shard.Response{}, false
		}
	})
	for _, c := range []*client.Client{c, fresh} {
		if n, err := c.Count(t.Context(), nil, nil, 0); n != keys || err != nil {
			t.Errorf("%d keys, want %d: %v", n, keys, err)
		}
	}
	cluster.Change(func() {
		if beforeSecond != shards {
			t.Errorf("%d of %d shards were asked before the first second page", beforeSecond, shards)
		}
	})
}
