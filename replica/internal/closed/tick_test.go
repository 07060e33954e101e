package closed

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// follower is a replica whose leader is on node 2.
type follower struct {
	Source
	Replica
	descriptor shard.Descriptor
	last       shard.Revision
}

func (f *follower) Descriptor() *shard.Descriptor    { return &f.descriptor }
func (f *follower) Leadership() raftgroup.Leadership { return raftgroup.Leadership{Node: 2} }
func (f *follower) Parts() []*shard.Part             { return nil }
func (f *follower) LastRevision() shard.Revision     { return f.last }
func (f *follower) Applied() uint64                  { return 0 }

func (f *follower) State() (storage.ReplicaState, bool) {
	return storage.ReplicaState{Descriptor: f.descriptor}, true
}

// crowdedNode has 1,000 followers, whose leaders answer at once. The newest revision grows by one with each tick.
type crowdedNode struct {
	Node
	env     *envtest.Env
	tracker *Tracker
	all     []*Replica
	newest  shard.Revision
	sent    []Message
}

const firstShard = 1000

func (c *crowdedNode) Replica(id shard.ID) (*Replica, bool) { return c.all[id-firstShard], true }
func (c *crowdedNode) Newest() shard.Revision               { return c.newest }
func (c *crowdedNode) Learn(shard.Revision)                 {}
func (c *crowdedNode) HasSeenWrite() bool                   { return true }

func newCrowdedNode(t *testing.T) *crowdedNode {
	c := &crowdedNode{env: envtest.New(1), newest: 10}
	c.tracker = &Tracker{cfg: Config{Self: 1, Node: c, Env: c.env, Queue: c.env.NewQueue("closed"),
		RoundTrip: new(retry.RoundTrip), Vouch: func(shard.NodeID) {},
		SendDatagram: func(_ shard.NodeID, datagram []byte) bool {
			messages, err := DecodeDatagram(datagram)
			if err != nil || len(datagram) > datagramBytesMax {
				t.Errorf("a datagram of %d bytes: %v", len(datagram), err)
			}
			c.sent = append(c.sent, messages...)
			return true
		}}}
	for i := range shard.ID(2 * tickShardsMax) {
		f := &follower{descriptor: shard.Descriptor{ID: firstShard + i, Epoch: shard.Epoch{Version: 2}}}
		f.Init(f, firstShard+i, 1)
		c.all = append(c.all, &f.Replica)
	}
	c.run(6, 3)
	return c
}

// run writes each shard once in some ticks; 0: never. It returns the number of questions, and the highest age in ticks.
func (c *crowdedNode) run(ticks, writeEvery int) (questions int, age shard.Revision) {
	for range ticks {
		c.newest++
		for i, r := range c.all {
			age = max(age, c.newest-r.UpTo(r.source.Descriptor()))
			if writeEvery > 0 && (i+int(c.newest))%writeEvery == 0 {
				r.source.(*follower).last = c.newest
			}
		}
		questions += c.tick()
	}
	return questions, age
}

func (c *crowdedNode) tick() (questions int) {
	c.sent = nil
	c.tracker.closeNext(c.all)
	c.env.Drain()
	for _, m := range c.sent {
		m.Revision = Revision{UpTo: m.Asked, EpochVersion: 2}
		c.tracker.ReceiveDatagram(2, closeDatagram(Answer, m))
		c.env.Drain()
	}
	return len(c.sent)
}

func TestWritesReplaceQuestions(t *testing.T) {
	c := newCrowdedNode(t)
	if questions, _ := c.run(12, 3); questions > 0 {
		t.Errorf("%d questions for shards that are written once in each pass", questions)
	}
	for range 3 {
		c.tick()
	}
	for _, r := range c.all {
		if closed := r.UpTo(r.source.Descriptor()); closed != c.newest {
			t.Fatalf("a pass after the last write shard %d is closed up to %d of %d", r.shardID, closed, c.newest)
		}
	}
}

// The usual age of a stale read is a second, and half a second for each 500 replicas.
func TestBusyReplicasKeepTheirAge(t *testing.T) {
	c := newCrowdedNode(t)
	for _, writeEvery := range []int{2, 5, 7, 1, 0} {
		if _, age := c.run(10, writeEvery); age > 4 {
			t.Errorf("a write in %d ticks: a replica is %d ticks old", writeEvery, age)
		}
	}
	if n := len(c.tracker.busy.waiting); n > 0 {
		t.Errorf("%d idle replicas wait for a write", n)
	}
}
