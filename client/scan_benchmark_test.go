package client_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// BenchmarkGrowingPages reports the median time of a whole scan as a multiple of that of one whose pages all have
// 1,000 rows. The two alternate, so that both meet the same state of the store.
func BenchmarkGrowingPages(b *testing.B) {
	for _, x := range []struct{ shards, rows, size int }{
		{1, 1000, 100}, {1, 100_000, 100}, {8, 100_000, 100}, {1, 5000, 10 << 10},
	} {
		b.Run(fmt.Sprintf("shards=%d/rows=%d/bytes=%d", x.shards, x.rows, x.size), func(b *testing.B) {
			c := clustertest.Start(b, clustertest.Config{Shards: x.shards}).Client()
			putRows(b, c, x.rows, x.size)
			var ratios []float64
			for first := 0; b.Loop(); first = 1 - first {
				var took [2]time.Duration
				for _, i := range []int{first, 1 - first} {
					began := time.Now()
					countRows(c.Scan(b.Context(), client.ScanOptions{PageRows: 1000 * i}))
					took[i] = time.Since(began)
				}
				ratios = append(ratios, float64(took[0])/float64(took[1]))
			}
			slices.Sort(ratios)
			b.ReportMetric(ratios[len(ratios)/2], "growing/fixed")
		})
	}
}

// BenchmarkScanAmongOwnWrites reads the last row of a transaction that has put many.
func BenchmarkScanAmongOwnWrites(b *testing.B) {
	for _, puts := range []int{100, 15_000} {
		b.Run(fmt.Sprint("puts=", puts), func(b *testing.B) {
			_, c := openCluster(b, 1)
			tx := must(c.Begin(b.Context()))
			for i := range puts {
				check(tx.Put(rowKey(i, puts), nil))
			}
			for b.Loop() {
				check(firstError(tx.Scan(client.ScanOptions{Reverse: true, Limit: 1})))
			}
		})
	}
}

// BenchmarkHistory reads the newest page of a key's versions.
func BenchmarkHistory(b *testing.B) {
	for _, versions := range []int{10, 1000, shard.BatchListMax} {
		b.Run(fmt.Sprint("versions=", versions), func(b *testing.B) {
			c := clustertest.Start(b, clustertest.Config{}).Client()
			puts := make([]client.BatchOp, versions)
			for i := range puts {
				puts[i] = client.BatchOp{Kind: shard.KindPut, Key: keyK, Value: make([]byte, 100), NextRevision: true}
			}
			must(c.Batch(b.Context(), client.BatchRequest{Then: puts}))
			for b.Loop() {
				must(c.History(b.Context(), keyK, client.HistoryOptions{}))
			}
		})
	}
}
