package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

var readAgeScripts = addScripts(map[string]scripted{
	"OwnWritesOnALaggingNode": {script: ownWritesOnALaggingNode, adjust: quietShards(3)},
	"StaleOnAReturningNode":   {script: staleOnAReturningNode, adjust: quietShards(3)},
	"OwnTransactions":         {script: ownTransactions, adjust: quietShards(3)},
	"StaleOnSevenNodes":       {script: staleOnSevenNodes, adjust: quietShards(7)},
	"StaleOnTheLastNode":      {script: staleOnTheLastNode, adjust: quietShards(3)},
})

func TestAgeOfReads(t *testing.T) { runScripts(t, readAgeScripts) }

// quietShards gives each of four shards one key, which only the script writes.
func quietShards(nodes int) func(*Config) {
	return func(cfg *Config) {
		noLoad(cfg)
		cfg.Nodes, cfg.UserShards, cfg.Workload.Keys = nodes, 4, 4
	}
}

// settleLeaders returns when the cluster has converged, and placement is paused.
func (s *Script) settleLeaders() {
	s.untilRegistered()
	for s.Sleep(time.Second); s.run.cluster.WhyNotConverged() != ""; {
		s.Sleep(200 * ms)
	}
	s.run.cluster.setSetting(catalog.PlacementPaused, "true")
	s.Sleep(time.Second)
}

func (s *Script) putKey(wc *workloadClient, key []byte) {
	over := false
	putOf(key)(wc, func() { over = true })
	s.Until("the put returns", func() bool { return over })
}

// requireStaleReads reads each key, and from each key on. All reads must succeed.
func (s *Script) requireStaleReads(wc *workloadClient) {
	w, open := s.run.workload, 0
	var read func(cmd shard.Command, span shard.Span)
	read = func(cmd shard.Command, span shard.Span) {
		began := s.run.loop.now
		cmd.AnyReplica, cmd.Stale = true, true
		open++
		wc.do(cmd, router.Options{Timeout: 5 * time.Second}, 0, func(res shard.Result, err error) {
			open--
			if err != nil {
				s.run.checker.Fail("a stale read is not served: %v", err)
				return
			}
			w.checkStale(began, span, max(res.Revision, res.ReadAt))
			if res.Resume != nil {
				cmd.Start, cmd.Revision = res.Resume, res.Revision
				read(cmd, shard.Span{})
			}
		})
	}
	for _, key := range w.keys {
		rest := shard.Span{Start: key, End: shard.UserSpan().End}
		read(shard.Command{Kind: shard.KindGet, Key: key}, shard.Span{Start: key, End: append(slices.Clip(key), 0)})
		read(shard.Command{Kind: shard.KindScan, Start: rest.Start, End: rest.End}, rest)
	}
	s.Until("the stale reads return", func() bool { return open == 0 })
}

// A node is cut off right after it has acknowledged a write, and later restarts.
func ownWritesOnALaggingNode(s *Script) {
	s.settleLeaders()
	w := s.run.workload
	written, other := shard.Span{Start: w.keys[0], End: w.keys[1]}, shard.Span{Start: w.keys[1], End: w.keys[3]}
	n := s.otherNode(s.Leader(s.run.cluster.shardOf(w.keys[0])))
	s.putKey(w.clientAt(n), w.keys[1])
	s.Sleep(2 * time.Second)
	s.putKey(w.clientAt(n), w.keys[0])
	s.isolate(n, 6*time.Second)
	s.Sleep(3 * time.Second)
	w.serializableAlone(n, written)
	s.Require(w.serializableAlone(n, other) != 0, "keys without a recent write are not served")
	n.Crash(false, 0)
	n.Start()
	s.Sleep(2 * time.Second)
	w.serializableAlone(n, written)
	s.Sleep(5 * time.Second)
	s.Require(w.serializableAlone(n, written) != 0, "the node that has caught up does not serve alone")
}

// The node that coordinates a client's transaction has acknowledged the writes in all its shards.
func ownTransactions(s *Script) {
	s.settleLeaders()
	s.Fill(shard.UserSpan())
	w, over := s.run.workload, false
	n := s.Leader(s.run.cluster.shardOf(w.keys[0]))
	transactionOf(w.keys[0], w.keys[3])(w.clients[0], func() { over = true })
	s.Until("the transaction returns", func() bool { return over })
	own, revision := n.store().LocalReader().OwnWrites(), n.store().NewestRevision()
	other := shard.Span{Start: w.keys[3], End: shard.UserSpan().End}
	s.Require(own.Covers(other, revision) && !own.Covers(other, revision-1), "the transaction is forgotten")
}

// A node has missed writes while it was down or paused, and is the nearest one as soon as it runs.
func staleOnAReturningNode(s *Script) {
	s.settleLeaders()
	w, n := s.run.workload, s.run.cluster.nodes[2]
	w.connectedSince = s.run.loop.now
	write := func() {
		s.putKey(w.clients[0], w.keys[0])
		s.putKey(w.clients[0], w.keys[3])
		s.Sleep(3 * time.Second)
	}
	read := func() {
		for range 10 {
			s.requireStaleReads(w.clientAt(n))
			s.Sleep(100 * ms)
		}
	}
	write()
	read()
	n.Crash(false, 0)
	write()
	n.Start()
	s.Until("the node serves", n.Serving)
	read()
	release := s.PauseIsolated(n)
	write()
	release()
	read()

	// Over slow links, the node cannot catch up before the first read.
	n.Crash(false, 0)
	write()
	delayLinks(allLinks, 50*ms)(s, []*Node{n, s.run.cluster.nodes[0], s.run.cluster.nodes[1]})
	n.Start()
	s.Until("the node serves", n.Serving)
	read()
}

// Some nodes have no replica of the only shard that is written.
func staleOnSevenNodes(s *Script) {
	s.settleLeaders()
	w := s.run.workload
	w.connectedSince = s.run.loop.now
	for _, key := range []int{3, 0, 3} {
		s.putKey(w.clients[0], w.keys[key])
		s.Sleep(3 * time.Second)
		for _, n := range s.run.cluster.nodes {
			s.requireStaleReads(w.clientAt(n))
		}
	}
}

// New clients, who know no shard, read from the only node that runs, before and after it loses power.
func staleOnTheLastNode(s *Script) {
	s.settleLeaders()
	w, nodes := s.run.workload, s.run.cluster.nodes
	s.putKey(w.clients[0], w.keys[3])
	s.putKey(w.clients[0], w.keys[0])
	s.Sleep(3 * time.Second)
	w.connectedSince = s.run.loop.now // nothing is written from here on, so nothing may be missing
	nodes[1].Crash(false, 0)
	nodes[2].Crash(false, 0)
	for range 2 {
		s.Sleep(4 * time.Second)
		w.Replace(0)
		s.requireStaleReads(w.clients[0])
		nodes[0].Crash(false, 0)
		nodes[0].Start()
	}
	nodes[1].Start()
	nodes[2].Start()
}
