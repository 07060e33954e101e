package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var fairnessScenarios = addScripts(map[string]scripted{
	"NobodyStarves":             {nobodyStarves, fairnessCluster(3)},
	"NobodyStarvesOnFiveNodes":  {nobodyStarves, fairnessCluster(5)},
	"PrecedenceBesideLostShard": {precedenceBesideLostShard, fiveIdleNodes},
})

func fiveIdleNodes(cfg *Config) {
	noLoad(cfg)
	cfg.Nodes = 5
}

func TestFairnessScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, fairnessScenarios)
}

func fairnessCluster(nodes int) func(*Config) {
	return func(cfg *Config) {
		noLoad(cfg)
		cfg.Nodes, cfg.Workload.Keys = nodes, 96
		cfg.RoundTrip = func(int, int) time.Duration { return 10 * time.Millisecond }
	}
}

// keysByShard returns the workload's keys in the first, the second and the third shard.
func (s *Script) keysByShard() (first, second, third [][]byte) {
	c, keys := s.run.cluster, s.run.workload.keys
	in := func(key []byte) [][]byte {
		return slices.DeleteFunc(slices.Clone(keys), func(other []byte) bool { return c.shardOf(other) != c.shardOf(key) })
	}
	return in(keys[0]), in(keys[len(keys)/2]), in(keys[len(keys)-1])
}

// transactionStream has workers that each send one transaction after the other. A transaction is decided in the shard
// of the anchors, and holds one of the other keys.
type transactionStream struct {
	committed []commitTimes
	stopped   bool
}

type commitTimes struct{ began, ended time.Duration }

func (s *Script) startTransactions(workers int, pause time.Duration, anchors, held [][]byte) *transactionStream {
	w, l, x := s.run.workload, s.run.cluster.loop, &transactionStream{}
	for i := range workers {
		var next func()
		next = func() {
			if x.stopped {
				return
			}
			began, cmd := l.now, w.putsOf(anchors[i%len(anchors)], held[l.rand.IntN(len(held))])
			var c *MultiOp
			c = w.clients[0].runMultiOp(cmd, patientTimeout, 0, func() {
				if c != nil && c.Outcome == done {
					x.committed = append(x.committed, commitTimes{began, l.now})
				}
				s.After(l.between(0, pause), next)
			})
		}
		next()
	}
	return x
}

// begunSince returns the number of committed transactions that began at a time or later.
func (x *transactionStream) begunSince(at time.Duration) (n int) {
	for _, c := range x.committed {
		if c.began >= at {
			n++
		}
	}
	return n
}

// nobodyStarves sends each kind of request to a shard that always has parts on its keys.
func nobodyStarves(s *Script) {
	// A commit takes three round trips or more. A request waits 100 ms and four round trips before it has precedence, then
	// for the parts that exist, and then for its own commit. That is time for about eight commits of each worker.
	const workers, overtakenMax = 16, 10 * 16
	w, l, wc := s.run.workload, s.run.cluster.loop, s.run.workload.clients[1]
	anchors, busy, third := s.keysByShard()
	span := shard.Span{Start: busy[0], End: append(slices.Clone(busy[len(busy)-1]), 0)}
	stream := s.startTransactions(workers, time.Millisecond, anchors, busy)
	s.Until("transactions commit", func() bool { return len(stream.committed) > 2*workers })

	expect := func(name string, send func(answered func(ok bool))) {
		began, answered, ok := l.now, false, false
		send(func(succeeded bool) { answered, ok = true, succeeded })
		s.Until(name+" is answered", func() bool { return answered || stream.begunSince(began) > overtakenMax })
		s.Require(answered, "%s starves: %d later transactions have committed", name, stream.begunSince(began))
		s.Require(ok && l.now-began < 2*time.Second, "%s is answered after %v, and has succeeded: %t", name, l.now-began, ok)
		since := l.now
		s.Until("transactions go on", func() bool { return stream.begunSince(since) > workers })
	}
	batch := func(cmd shard.Command) func(func(bool)) {
		return func(answered func(bool)) {
			var c *MultiOp
			c = wc.runMultiOp(cmd, patientTimeout, 0, func() { answered(c != nil && c.Outcome == done) })
		}
	}
	scan := func(countOnly bool) func(func(bool)) {
		return func(answered func(bool)) {
			cmd := shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End, CountOnly: countOnly}
			wc.do(cmd, router.Options{Timeout: patientTimeout}, 0, func(_ shard.Result, err error) { answered(err == nil) })
		}
	}
	gets := shard.Command{Kind: shard.KindBatch,
		Compares: []shard.Compare{{Kind: shard.CompareAbsent, Key: w.unusedKeyAfter(busy[0])}}}
	for _, key := range busy {
		gets.Then = append(gets.Then, shard.BatchOp{Kind: shard.KindGet, Key: key})
	}
	expect("a scan", scan(false))
	expect("a count", scan(true))
	expect("a batch of gets", batch(gets)) // the checks compare its result with the logs
	expect("a batch", batch(w.putsOf(busy...)))
	expect("a transaction that is decided there", batch(w.putsOf(append(slices.Clone(busy), third[0])...)))
	expect("a transaction that is prepared there", batch(w.putsOf(slices.Concat(third[:1], busy)...)))
	expect("a large delete", batch(w.largeDelete(span)))
	stream.stopped = true
}

// precedenceBesideLostShard leaves a part whose deciding shard has no quorum. Wide writes wait for it all the time, and
// the transactions on their other keys go on.
func precedenceBesideLostShard(s *Script) {
	w, c, l := s.run.workload, s.run.cluster, s.run.cluster.loop
	lost, busy, anchors := s.keysByShard()
	doomed := s.separate(lost[0], busy[0])
	s.moveTo(c.descriptorOf(busy[0]), anchors[0])

	w.clients[0].runMultiOp(w.putsOf(lost[0], busy[0]), patientTimeout, 0, func() {})
	s.UntilApplied(shard.KindPrepare, nil)
	const outage = 8 * time.Second
	s.crashFor(doomed, outage)
	began := l.now
	stream := s.startTransactions(2, 20*time.Millisecond, anchors, busy[1:])
	var wide []*MultiOp
	for l.now < began+outage-time.Second {
		wide = append(wide, w.clients[1].runMultiOp(w.putsOf(busy...), patientTimeout, 0, func() {}))
		s.Sleep(400 * time.Millisecond)
	}
	stream.stopped = true
	s.Require(!slices.ContainsFunc(wide, func(o *MultiOp) bool { return o.Outcome == done }), "no part is left")
	late := began + 3*time.Second // the clients have found new leaders, and the part is old
	s.Require(stream.begunSince(late) > 20, "a precedence stops other keys: %d commits", stream.begunSince(late))
	for _, x := range stream.committed {
		s.Require(x.began < late || x.ended-x.began < 500*time.Millisecond, "a precedence stops other keys: %+v", x)
	}
}

// separate returns two of five nodes that are a quorum of one key's shard, and have no replica of another key's.
func (s *Script) separate(lost, kept []byte) []*Node {
	c := s.run.cluster
	s.Sleep(2 * time.Second) // the meta shard gets five voters
	healthy := c.descriptorOf(kept)
	doomed := slices.DeleteFunc(slices.Clone(c.nodes), func(n *Node) bool {
		_, isNeeded := healthy.ReplicaOn(n.ID)
		return isNeeded
	})
	s.moveTo(&shard.Descriptor{Replicas: []shard.Replica{healthy.Replicas[0],
		{Node: doomed[0].ID, Role: shard.Voter}, {Node: doomed[1].ID, Role: shard.Voter}}}, lost)
	return doomed
}

func (s *Script) crashFor(nodes []*Node, outage time.Duration) {
	for _, n := range nodes {
		n.Crash(false, 0)
		s.run.nemesis.restartAfter(n, outage)
	}
}

// moveTo returns when the shard of a key is on the nodes of a descriptor.
func (s *Script) moveTo(target *shard.Descriptor, key []byte) {
	for moved := false; s.run.nemesis.moveTogether(target, s.run.cluster.descriptorOf(key), func() { moved = true }); {
		s.Until("a replica has moved", func() bool { return moved })
		moved = false
	}
}
