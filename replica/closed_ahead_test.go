package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/replica/internal/closed"
	"github.com/kiloraft/kiloraft/shard"
)

// aheadTest has followers of further shards, whose leader is a round trip away.
type aheadTest struct{ *closedTest }

func newAheadTest(t *testing.T, shards int, roundTrip time.Duration) aheadTest {
	trip := new(retry.RoundTrip)
	trip.Set(roundTrip)
	c := aheadTest{newFollowerTest(t, func(cfg *Config) { cfg.RoundTrip = trip })}
	for i := range shards {
		_, g := c.addShard(shard.ID(1000+i), c.key(i), c.key(i+1))
		g.follow()
	}
	return c
}

func (aheadTest) key(i int) string { return "\x02n" + string(rune(i)) }

func (c aheadTest) read(i int, revision shard.Revision) *nearbyRead {
	return c.readNearby(shard.ID(1000+i), c.key(i), revision)
}

// transact reads some shards one after the other. The leader closes what it is asked for up to the revision.
func (c aheadTest) transact(revision shard.Revision, first, shards int) (roundTrips, questions int) {
	for i := first; i < first+shards; i++ {
		if !c.read(i, revision).isServed() {
			roundTrips++
		}
		for _, m := range c.sent {
			r, _ := c.store.replicas.get(m.Shard)
			made := closedAt(revision, r.applied.Load())
			c.receive(closed.Answer, closed.Message{Shard: m.Shard, Asked: m.Asked, Revision: made})
		}
		questions, c.sent = questions+len(c.sent), nil
	}
	return roundTrips, questions
}

func TestReplicasAreClosedAheadOfATransactionAcrossShards(t *testing.T) {
	for _, x := range []struct {
		roundTrip        time.Duration
		shards, reads    int
		revisionsPerRead shard.Revision
		questions        int
	}{
		{2 * time.Millisecond, 24, 2, 0, 2},
		{2 * time.Millisecond, 24, 3, 0, 25},
		{2 * time.Millisecond, 24, 5, 1, 5},
		{2 * time.Millisecond, 100, 5, 0, 5},
		{0, 24, 5, 0, 5},
	} {
		c := newAheadTest(t, x.shards, x.roundTrip)
		for i := range x.reads {
			c.read(i, 9+shard.Revision(i)*x.revisionsPerRead)
		}
		if len(c.sent) != x.questions {
			t.Errorf("%+v: %d questions", x, len(c.sent))
		}
		c.env.Advance(time.Second)
	}
}

func TestLaterTransactionsAcrossShardsWaitOnce(t *testing.T) {
	c := newAheadTest(t, 24, 2*time.Millisecond)
	var waits []int
	for i := range 4 {
		roundTrips, _ := c.transact(11+shard.Revision(i), i, 9)
		waits = append(waits, roundTrips)
	}
	if !slices.Equal(waits, []int{3, 1, 1, 1}) {
		t.Errorf("the transactions wait for %v round trips", waits)
	}
}

func TestShortTransactionsEndTheClosingAhead(t *testing.T) {
	const passesInVain = 2 // that earlier credit pays for
	for reads := 1; reads <= 2; reads++ {
		c := newAheadTest(t, 24, 2*time.Millisecond)
		c.store.learnRevision(100)
		c.transact(20, 0, 24)
		var asked []int
		for i := range 12 {
			_, questions := c.transact(21+shard.Revision(i), i, reads)
			asked = append(asked, questions)
		}
		if asked[0] != 25 || slices.Max(asked[passesInVain+1:]) != reads {
			t.Errorf("transactions that read %d shards cause %v questions", reads, asked)
		}
	}
}
