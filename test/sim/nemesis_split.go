package sim

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// splitter splits a shard at a key, like an operator's command to some node: that node allocates
// an ID for the child, and asks the leader of the shard. After a failed attempt the splitter looks
// up the shard of the key again, and retries with another ID, until a shard starts at the key.
type splitter struct {
	nemesis  *Nemesis
	key      []byte
	attempts int
}

const (
	// splitRetryInterval is the mean time between two attempts, and splitTimeout the longest time
	// that one may take.
	splitRetryInterval = 50 * time.Millisecond
	splitTimeout       = time.Second

	// shardsMax is about the most shards that a run makes, those that merges absorb included.
	shardsMax = 30
)

// splitShard splits a random shard. With merges, that is often where a border has been.
func (n *Nemesis) splitShard() bool {
	c := n.cluster
	if former := c.checker.coverage.formerBorders; len(former) > 0 && c.loop.rand.IntN(3) == 0 {
		if key := former[len(former)-1-c.loop.rand.IntN(min(len(former), 3))]; !bytes.Equal(c.descriptorOf(key).Span.Start, key) {
			return n.splitAt(key)
		}
	}
	return n.splitAt(n.randomSplitKey())
}

// splitAt begins a split, unless there are enough shards.
func (n *Nemesis) splitAt(key []byte) bool {
	made := len(n.cluster.shards()) + len(n.cluster.checker.merges.absorbed) + n.activeSplits
	if made >= shardsMax+n.workload.wide.extraShards && !n.lacksBorder() {
		return false
	}
	n.event("split at %q", key)
	n.activeSplits++
	(&splitter{nemesis: n, key: key}).schedule()
	if n.cluster.loop.rand.IntN(8) == 0 { // another client splits at the same key
		n.activeSplits++
		(&splitter{nemesis: n, key: key}).schedule()
	}
	return true
}

// randomSplitKey returns a key at which no shard starts: a key of the workload, the key right
// after one, a key between two, or any other.
func (n *Nemesis) randomSplitKey() (key []byte) {
	l := n.cluster.loop
	for {
		key = bytes.Clone(n.workload.keys[l.rand.IntN(len(n.workload.keys))])
		switch l.rand.IntN(8) {
		case 0:
		case 1:
			key = append(key, 0)
		case 2, 3:
			key = append(key, 'm')
		default:
			key = shard.UserKey(fmt.Appendf([]byte{byte(l.rand.IntN(256))}, "%d", l.rand.IntN(100)))
		}
		if n.workload.cfg.outbox && l.rand.IntN(4) == 0 {
			key = n.workload.randomStamp()
		}
		if !bytes.Equal(n.cluster.descriptorOf(key).Span.Start, key) {
			return key
		}
	}
}

func (s *splitter) schedule() {
	l := s.nemesis.cluster.loop
	l.After(l.between(splitRetryInterval/10, 2*splitRetryInterval), "split", func() {
		if s.nemesis.stopped {
			s.nemesis.activeSplits--
			return
		}
		s.step()
	})
}

func (s *splitter) step() {
	n, c := s.nemesis, s.nemesis.cluster
	contact := n.randomNode()
	leader, state := c.leaderOf(c.shardOf(s.key))
	d := state.Descriptor
	switch {
	case bytes.Equal(c.descriptorOf(s.key).Span.Start, s.key):
		n.activeSplits--
		return
	case !contact.Serving() || leader == nil || !d.Span.Contains(s.key):
		s.schedule()
		return
	}
	if c.loop.chance(50) { // a stale epoch
		d.Epoch.ConfVersion--
	}
	s.attempts++
	attempt, env := s.attempts, contact.env
	retry := func() { // runs after the answer or the timeout, whichever comes first
		if s.attempts == attempt {
			s.attempts++
			s.schedule()
		}
	}
	c.loop.After(splitTimeout, "split again", retry)
	keys := n.splitKeys(s.key, d.Span)
	contact.node.Catalog().AllocateShards(len(keys), func(id shard.ID, err error) {
		if err != nil || contact.env != env {
			retry()
			return
		}
		request := shard.SplitRequest{Shard: d.ID, Epoch: d.Epoch, Keys: keys, Child: id, Mergeable: n.faults.Has(MergeShards) && c.loop.rand.IntN(4) > 0}
		n.event("%s asks %s to split shard %d at %q", contact.Name, leader.Name, d.ID, keys)
		done := func(after []shard.Descriptor, err error) {
			s.checkAnswer(&request, after, err)
			if err == nil {
				n.mergeSoonAt(keys[0])
			}
			retry()
		}
		if contact == leader {
			contact.node.SplitShard(request, done)
		} else {
			(*peerCalls)(contact).SplitShard(leader.Address, request, splitTimeout, done)
		}
	})
}

// splitKeys returns the keys of a request: key, and sometimes a few others within span.
func (n *Nemesis) splitKeys(key []byte, span shard.Span) [][]byte {
	l := n.cluster.loop
	keys := [][]byte{key}
	if l.rand.IntN(4) == 0 && len(n.cluster.shards()) < shardsMax {
		for range 1 + l.rand.IntN(3) {
			if other := n.randomSplitKey(); span.Contains(other) && !bytes.Equal(other, span.Start) {
				keys = append(keys, other)
			}
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal)
}

// checkAnswer checks the answer to a split.
func (s *splitter) checkAnswer(request *shard.SplitRequest, after []shard.Descriptor, err error) {
	n := s.nemesis
	n.event("split of shard %d at %q, with children from %d on: %v", request.Shard, request.Keys, request.Child, err)
	switch {
	case errors.As(err, new(*shard.InvalidError)):
		n.cluster.checker.Fail("a split was refused as invalid: %+v: %v", *request, err)
	case err != nil:
	case len(after) != 1+len(request.Keys) || after[0].ID != request.Shard:
		n.cluster.checker.Fail("a split returned wrong shards: %+v: %v", *request, after)
	default:
		for i, key := range request.Keys {
			left, child := &after[i], &after[1+i]
			if child.ID != request.Child+shard.ID(i) || !bytes.Equal(left.Span.End, key) || !bytes.Equal(child.Span.Start, key) {
				n.cluster.checker.Fail("a split returned wrong shards: %+v: %v", *request, after)
			}
			if _, applied := n.cluster.checker.splits[child.ID]; !applied {
				n.cluster.checker.Fail("a split was acknowledged, but no replica has applied it: %+v", *request)
			}
		}
	}
}
