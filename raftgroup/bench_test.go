package raftgroup

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// BenchmarkReads runs 256 callers on 48 groups of three hosts, in one process. Their reads are
// confirmed and touch no data. Package replica has the benchmark of writes.
func BenchmarkReads(b *testing.B) {
	const groups, callers = 48, 256
	c := newTrio(b, groups, memory, "", 100*time.Millisecond)
	defer c.close(b)
	for id := shard.ID(1); id <= groups; id++ {
		c.put(id, "k=v")
	}
	before, cpu := c.totals(), cputest.Used()
	var next atomic.Int64
	var all sync.WaitGroup
	b.ResetTimer()
	for i := range callers {
		all.Go(func() {
			id := shard.ID(i%groups + 1)
			for next.Add(1) <= int64(b.N) {
				g, _ := c.leader(id)
				done := make(chan struct{})
				if err := g.Read(&readRequest{done: func(*testMachine, error) { close(done) }}); err == nil {
					<-done
				}
			}
		})
	}
	all.Wait()
	b.StopTimer()
	after := c.totals()
	ops := float64(b.N)
	b.ReportMetric(float64(cputest.Used()-cpu)/float64(time.Microsecond)/ops, "cpu-us/op")
	b.ReportMetric(ops/b.Elapsed().Seconds(), "ops/s")
	b.ReportMetric(float64(after.GroupsInRounds-before.GroupsInRounds)/float64(after.Rounds-before.Rounds), "groups/round")
	b.ReportMetric(float64(after.Rounds-before.Rounds)/ops, "rounds/op")
	b.ReportMetric(float64(after.Messages-before.Messages)/ops, "messages/op")
	b.ReportMetric(ops/float64(max(1, after.ReadIndexes-before.ReadIndexes)), "ops/readindex")
}

func (c *trio) totals() (sum HostStats) {
	for n := 1; n <= 3; n++ {
		s := c.hosts[n].Stats()
		sum.Rounds += s.Rounds
		sum.GroupsInRounds += s.GroupsInRounds
		sum.Messages += s.Messages
		sum.ReadIndexes += s.ReadIndexes
	}
	return sum
}

// BenchmarkIdle reports the processor time per second of three hosts with a thousand groups each
// that have nothing to do but heartbeats.
func BenchmarkIdle(b *testing.B) {
	c := newTrio(b, 1000, func() vfs.FS { return vfs.NewMem() }, "", 100*time.Millisecond)
	defer c.close(b)
	for id := shard.ID(1); id <= 1000; id++ {
		c.leader(id)
	}
	cpu := cputest.Used()
	b.ResetTimer()
	for range b.N {
		time.Sleep(100 * time.Millisecond)
	}
	b.StopTimer()
	b.ReportMetric(float64(cputest.Used()-cpu)/float64(b.Elapsed())*1000, "cpu-ms/s")
}
