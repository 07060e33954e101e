package replica

import (
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// crowdedCloser has 1,000 followers, whose leaders answer at once. The newest revision grows by one with each tick.
type crowdedCloser struct {
	*closerTest
	all    []*Replica
	newest shard.Revision
}

func newCrowdedCloser(t *testing.T) *crowdedCloser {
	c := &crowdedCloser{closerTest: newCloserTest(t), newest: 10}
	c.g.follow()
	for i := range 2*tickShardsMax - 1 {
		_, g := c.addShard(shard.ID(1000+i), fmt.Sprintf("\x02n%04d", i), fmt.Sprintf("\x02n%04d", i+1))
		g.follow()
	}
	c.all = c.store.replicas.all()
	c.run(6, 3)
	return c
}

// run writes each shard once in some ticks; 0: never. It returns the number of closures, and the highest age in ticks.
func (c *crowdedCloser) run(ticks, writeEvery int) (closures int, age shard.Revision) {
	for range ticks {
		c.newest++
		c.store.learnRevision(c.newest)
		for i, r := range c.all {
			age = max(age, c.newest-r.closedUpTo(r.descriptor.Load()))
			if writeEvery > 0 && (i+int(c.newest))%writeEvery == 0 {
				r.lastRevision.Store(uint64(c.newest))
			}
		}
		closures += c.tick()
	}
	return closures, age
}

func (c *crowdedCloser) tick() (closures int) {
	c.sent = nil
	c.store.closer.closeNext(c.all)
	c.env.Drain()
	for _, m := range c.sent {
		m.closure = closure{revision: m.asked, epochVersion: 2}
		c.receive(datagramClosed, m)
	}
	return len(c.sent)
}

func TestWritesReplaceClosures(t *testing.T) {
	c := newCrowdedCloser(t)
	if closures, _ := c.run(12, 3); closures > 0 {
		t.Errorf("%d closures of shards that are written once in each pass", closures)
	}
	for range 3 {
		c.tick()
	}
	for _, r := range c.all {
		if closed := r.closedUpTo(r.descriptor.Load()); closed != c.newest {
			t.Fatalf("a pass after the last write shard %d is closed up to %d of %d", r.shardID, closed, c.newest)
		}
	}
}

// The usual age of a stale read is a second, and half a second for each 500 replicas.
func TestBusyReplicasKeepTheirAge(t *testing.T) {
	c := newCrowdedCloser(t)
	for _, writeEvery := range []int{2, 5, 7, 1, 0} {
		if _, age := c.run(10, writeEvery); age > 4 {
			t.Errorf("a write in %d ticks: a replica is %d ticks old", writeEvery, age)
		}
	}
	if n := len(c.store.closer.busy.waiting); n > 0 {
		t.Errorf("%d idle replicas wait for a write", n)
	}
}
