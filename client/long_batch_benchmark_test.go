package client_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// BenchmarkPutBesideLongBatch commits batches that compare and put each of their keys, while a client puts to another
// shard. ms/slowest-put is the median over the batches of the slowest such put. With -cpu 2 a node has one scheduler
// worker, so all shards share it.
func BenchmarkPutBesideLongBatch(b *testing.B) {
	for _, keys := range []int{shard.BatchListMax / 2, shard.BatchListMax} {
		for _, nodes := range []int{1, 3} {
			for _, shards := range []int{1, 2, 15, 60, 127} {
				for _, state := range []string{"new", "cached"} {
					b.Run(fmt.Sprintf("keys=%d/nodes=%d/shards=%d/%s", keys, nodes, shards, state), func(b *testing.B) {
						c := clustertest.Start(b, clustertest.Config{Nodes: nodes, Shards: 128,
							Change: func(node *server.Config) { node.MemoryBytes = 0 }}) // the default, not a test's
						putBesideLongBatches(b, c.Client(), c.Client(), keys, shards, state == "cached")
					})
				}
			}
		}
	}
}

// putBesideLongBatches spreads the keys over the first shards of 128. If they are cached, each batch overwrites the keys
// of the one before.
func putBesideLongBatches(b *testing.B, c, other *client.Client, keys, shards int, cached bool) {
	value := make([]byte, 100)
	var written client.Revision
	var slowest []time.Duration
	var commits time.Duration
	for round := 0; b.Loop(); round++ {
		condition, random := client.IfAbsent(), rand.New(rand.NewPCG(uint64(round), 0))
		if cached && round > 0 {
			condition, random = client.IfRevision(written), rand.New(rand.NewPCG(0, 0))
		}
		var batch client.BatchRequest
		for i := range keys {
			key := fmt.Appendf([]byte{byte(i%shards*2 + 1)}, "/table/%016x", random.Uint64())
			batch.Compares = append(batch.Compares, client.Compare{Key: key, If: condition})
			batch.Then = append(batch.Then, client.PutOp(key, value))
		}
		slowest = append(slowest, slowestPutDuring(b, other, func() {
			began := time.Now()
			res := must(c.Batch(b.Context(), batch))
			if written, commits = res.Revision, commits+time.Since(began); !res.Held {
				b.Fatal("a compare has failed")
			}
			for _, put := range batch.Then[:shards] { // a get waits until its shard has written its part
				must(c.MultiGet(b.Context(), [][]byte{put.Key}))
			}
		}))
	}
	slices.Sort(slowest)
	b.ReportMetric(slowest[len(slowest)/2].Seconds()*1000, "ms/slowest-put")
	b.ReportMetric(commits.Seconds()*1000/float64(b.N), "ms/commit")
}

func slowestPutDuring(b *testing.B, c *client.Client, f func()) (slowest time.Duration) {
	stop, stopped := make(chan struct{}), make(chan struct{})
	defer func() { close(stop); <-stopped }()
	go func() {
		defer close(stopped)
		for {
			began := time.Now()
			if _, err := c.Put(b.Context(), []byte("\xff"), nil); err != nil {
				b.Error(err)
			}
			slowest = max(slowest, time.Since(began))
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond):
			}
		}
	}()
	f()
	return
}
