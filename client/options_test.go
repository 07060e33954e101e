package client_test

import (
	"context"
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// answerKindWith makes a cluster answer the n-th user command of a kind with err(n), unless that
// is nil.
func answerKindWith(cluster *routertest.Cluster, kind shard.Kind, err func(n int) error) {
	n := 0
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, _ *shard.Request, c *shard.Command) (shard.Response, bool) {
			if c.Kind != kind || c.System() {
				return shard.Response{}, false
			}
			n++
			e := err(n)
			return shard.Response{Err: e}, e != nil
		}
	})
}

func TestWithRetriesIsForOneCall(t *testing.T) {
	cluster, c := openCluster(t, 1)
	ctx := context.Background()
	attempts := 0
	answerKindWith(cluster, shard.KindPut, func(n int) error { attempts = n; return shard.ErrUndetermined })
	for _, retries := range []int{0, 1, 3} {
		attempts = 0
		answerKindWith(cluster, shard.KindPut, func(n int) error { attempts = n; return shard.ErrUndetermined })
		if _, err := c.Put(ctx, []byte("a"), nil, client.WithRetries(retries)); !errors.Is(err, shard.ErrUndetermined) || attempts != retries+1 {
			t.Errorf("%d retries: %d attempts, %v", retries, attempts, err)
		}
	}
	answerKindWith(cluster, shard.KindPut, func(n int) error {
		if n <= 5 {
			return shard.ErrUndetermined
		}
		return nil
	})
	if _, err := c.Put(ctx, []byte("a"), nil); err != nil {
		t.Error(err)
	}
	var invalid *shard.InvalidError
	if _, err := c.Get(ctx, []byte("a"), client.WithRetries(3)); !errors.As(err, &invalid) {
		t.Errorf("a get with retries: %v", err)
	}
}
