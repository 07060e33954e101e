package server_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// The large values form a backlog, in which the small one would overtake them.
func TestMultiPutKeepsTheOrderOfARepeatedKey(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, clustertest.Config{Nodes: 1}).Client()
	var pairs []client.KeyValue
	for i := range 1000 {
		pairs = append(pairs, client.KeyValue{Key: fmt.Append(nil, i), Value: make([]byte, 8<<10)})
	}
	revisions, errs := c.MultiPut(t.Context(), append(pairs, client.KeyValue{Key: pairs[999].Key}))
	if errs != nil || revisions[1000] < revisions[999] {
		t.Errorf("revisions %v, errors %v", revisions[999:], errs)
	}
}

// A put that a transaction blocks is overtaken by those that arrive after the transaction has ended.
func TestLastPairOfAMultiPutStaysBesideTransactions(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{Shards: 2})
	c, rival, key := cluster.Client(), cluster.Client(), []byte("\xff")
	ctx, stop := context.WithCancel(t.Context())
	var rivals sync.WaitGroup
	defer rivals.Wait()
	defer stop()
	rivals.Go(func() {
		for ctx.Err() == nil {
			_, _ = rival.Batch(ctx, client.BatchRequest{Compares: []client.Compare{{Key: key, If: client.IfPresent()}},
				Then: []client.BatchOp{client.PutOp([]byte("a"), nil)}})
		}
	})
	pairs := slices.Repeat([]client.KeyValue{{Key: key}}, 200)
	for _, opts := range slices.Repeat([][]client.CallOption{nil, {client.WithTTL(time.Hour)}}, 25) {
		revisions, errs := c.MultiPut(ctx, pairs, opts...)
		if errs != nil || slices.Min(revisions) == 0 || slices.Max(revisions) != revisions[len(pairs)-1] {
			t.Fatalf("with %d options: revisions %v, errors %v", len(opts), revisions, errs)
		}
	}
}
