package storage

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// BenchmarkHistory reads a million events of 100,000 keys as a watch does that catches up.
func BenchmarkHistory(b *testing.B) {
	const events = 1_000_000
	e, err := Open(Config{Dir: b.TempDir(), Fatal: func(err error) { panic(err) }})
	must(err)
	defer e.Close()
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 256)
	for rev := shard.Revision(1); rev <= events; {
		batch := e.NewBatch()
		for end := rev + 1000; rev < end; rev++ {
			_, _ = random.Read(value)
			batch.PutVersion(fmt.Appendf(nil, "\x02%032d", random.Uint64()%100_000), rev, VersionHeader{KeyMeta: shard.KeyMeta{}.AfterPut(rev, 0)}, value)
		}
		must(e.Commit(batch))
	}
	var listing time.Duration
	for b.Loop() {
		for h := (History{End: shard.EventPosition{Revision: 1}, Reach: events}); h.Len() > 0 || h.End.Revision <= events; {
			v := e.NewView()
			if began := time.Now(); h.Len() == 0 {
				h, err = v.ListHistory(shard.UserSpan(), h.End, min(h.Reach, events), 8<<20)
				must(err)
				listing += time.Since(began)
			}
			_, n, err := v.ReadEvents(h, 0, 4096, 1<<20)
			must(err)
			h = h.From(n)
			must(v.Close())
		}
	}
	b.ReportMetric(float64(b.N*events)/b.Elapsed().Seconds(), "events/s")
	b.ReportMetric(100*listing.Seconds()/b.Elapsed().Seconds(), "%listing")
}
