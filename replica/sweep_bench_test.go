package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
)

// BenchmarkSweep sweeps one shard of a node with real groups and a disk in memory. An operation is one key: its listing, its
// share of the log, its tombstone and its entry in the index of counts. Only a leader pays for the listing, which is also
// reported alone. Run it with a fixed number of keys: -benchtime 200000x.
func BenchmarkSweep(b *testing.B) {
	for _, lease := range []shard.LeaseID{0, sweptLease} {
		b.Run(fmt.Sprintf("lease=%d", lease), func(b *testing.B) {
			n := &node{t: b, fs: vfs.NewMem()}
			n.start()
			defer n.stop()
			all := shard.BatchOp{Kind: shard.KindDeleteAll, Key: bounds(0).Start, End: bounds(0).End}
			if closed := n.fill(b.N, lease); lease != 0 {
				all.Lease, all.Revision = lease, closed
			}
			listing := n.timeListing(all)
			b.ReportAllocs()
			b.ResetTimer()
			n.callAsNode(prepareOf(1, all))
			n.callAsNode(resolvePart(1, "a", n.revisions.NewestKnown()+1))
			for r, _ := n.store.Replica(2); len(r.sweeps()) > 0; {
				time.Sleep(time.Millisecond)
			}
			b.StopTimer()
			if n.store.Stats().PartsRecovered > 0 {
				b.Fatal("the part has ended before its resolve")
			}
			b.ReportMetric(float64(listing.Nanoseconds())/float64(b.N), "listing-ns/op")
		})
	}
}

// callAsNode executes a node's command on the first shard, and returns its revision.
func (n *node) callAsNode(c shard.Command) shard.Revision {
	done := make(chan shard.Response, 1)
	n.store.ExecuteTrusted(shard.Request{Target: n.target(0), Command: shard.AppendCommand(nil, &c)}, func(p shard.Response) { done <- p })
	p := <-done
	if p.Err != nil {
		n.t.Fatal(p.Err)
	}
	return p.Result.Revision
}

// fill puts keys with values of 256 bytes into the first shard, and returns the last revision.
func (n *node) fill(keys int, lease shard.LeaseID) (last shard.Revision) {
	value := make([]byte, 256)
	for first := 0; first < keys; first += shard.BatchOpsMax {
		c := shard.Command{Kind: shard.KindBatch}
		for i := first; i < min(first+shard.BatchOpsMax, keys); i++ {
			c.Then = append(c.Then, shard.BatchOp{Kind: shard.KindPut, Key: fmt.Appendf(nil, "\x02a/%030d", i), Value: value, Lease: lease})
		}
		last = n.callAsNode(c)
	}
	return last
}

// timeListing lists all steps of a large delete, and proposes none.
func (n *node) timeListing(o shard.BatchOp) time.Duration {
	began := time.Now()
	for p := shard.NewSweep(&shard.Transaction{}, []shard.BatchOp{o}, shard.MaxRevision); ; {
		v := n.engine.NewView()
		c, err := v.NextSweepStep(p, n.store.cfg.Sweeps.StepKeys)
		if v.Close() != nil || err != nil {
			n.t.Fatal(err)
		}
		if c.End == nil {
			return time.Since(began)
		}
		p = p.WithCursor(c.End)
	}
}
