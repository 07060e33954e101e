package sim

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var watchScripts = addScripts(map[string]scripted{
	"QuietWatchAcrossMerge": {script: quietWatchAcrossMerge, adjust: func(cfg *Config) {
		cfg.GC, cfg.Workload.BasicOpsOnly = &GCConfig{Retention: time.Second}, true
	}},
	"WatchesAcrossMerges": {script: watchesAcrossMerges, adjust: func(cfg *Config) { cfg.Workload.Transactions = 30 }},
	"WatchThenRead":       {script: watchThenRead},
	"WatchWithoutShards":  {script: watchWithoutShards, adjust: noLoad},
	"WatchLoans": {script: watchLoans, adjust: func(cfg *Config) {
		noLoad(cfg)
		cfg.UserShards, cfg.Workload.Keys = 8, 240
	}},
	"UnrelatedWatchGoesOn": {script: unrelatedWatchGoesOn, adjust: func(cfg *Config) { cfg.Workload.Keys = 240 }},
})

func TestWatchScripts(t *testing.T) {
	cputest.Long(t)
	runScripts(t, watchScripts)
}

// watchFromNow begins a watch of the first client.
func (s *Script) watchFromNow(o router.WatchOptions) *watcher {
	o.After = s.run.workload.observed.newestRevision()
	return s.run.workload.clients[0].watch(o, func() {})
}

// Two shards without writes are watched. One merges as the right and one as the left, each with a neighbour whose GC threshold is
// far above the watch. A client has compacted, so the proof that the keys were quiet does not count.
func quietWatchAcrossMerge(s *Script) {
	w := s.run.workload
	var borders [][]byte
	for _, suffix := range []byte("123") {
		borders = append(borders, append(slices.Clone(w.keys[3]), suffix))
		s.Split(borders[len(borders)-1])
	}
	right := s.watchFromNow(router.WatchOptions{Span: shard.Span{Start: borders[0], End: borders[1]}})
	left := s.watchFromNow(router.WatchOptions{Span: shard.Span{Start: borders[1], End: borders[2]}})
	s.Sleep(time.Second)
	compacted := w.observed.newestRevision()
	w.clients[0].do(shard.Command{Kind: shard.KindCompact, Revision: compacted}, router.Options{Timeout: patientTimeout}, 0, func(shard.Result, error) {})
	for _, key := range w.keys[3:5] {
		id := s.run.cluster.descriptorOf(key).ID
		s.Until("a neighbour's GC threshold has passed the watches", func() bool {
			r, _ := s.replica(s.run.cluster.nodes[0], id)
			state, _ := r.State()
			return state.GCThreshold > compacted
		})
	}
	s.Merge(borders[0])
	s.Merge(borders[2])
	for _, x := range []*watcher{right, left} {
		x.requestProgress(w.observed.newestRevision())
		s.Until("a quiet watch goes on", func() bool { return x.ended || x.closed >= x.progress })
		s.Require(!x.ended, "a quiet watch has ended")
	}
}

// Nearly every revision is an event, so frontiers rise by exclusive ones. A watch whose reader is slow always holds events, and keeps
// its subscriptions of the old shards.
func watchesAcrossMerges(s *Script) {
	w := s.run.workload
	for _, o := range []router.WatchOptions{{}, {BufferBytes: 1}, {BufferBytes: 1, Fragments: true}} {
		o.Span = shard.UserSpan()
		s.watchFromNow(o).pauseMax = time.Duration(o.BufferBytes) * 200 * time.Millisecond
	}
	for range 2 {
		s.Sleep(300 * time.Millisecond)
		s.Merge(s.run.cluster.descriptorOf(w.keys[0]).Span.End)
	}
	s.Fill(shard.UserSpan())
	o := s.DeleteAll(shard.UserSpan())
	s.Until("the delete returns", func() bool { return o.Outcome != pending })
	s.UntilSwept()
}

// readsAfterWatches has one client begin watches from now, as client.Client.Watch does. After each, another client
// reads a key that it keeps writing.
type readsAfterWatches struct {
	key     []byte
	writing bool
	pairs   []readAfterWatch
}

type readAfterWatch struct{ read, after, newest shard.Revision }

func startReadsAfterWatches(s *Script) *readsAfterWatches {
	w := s.run.workload
	x := &readsAfterWatches{key: w.keys[3], writing: true}
	var write func()
	write = func() {
		if x.writing {
			value := w.value(w.clients[1].id)
			put := shard.Command{Kind: shard.KindPut, Key: x.key, Value: []byte(value)}
			w.clients[1].write(&Op{Kind: shard.KindPut, Value: value}, put, patientTimeout, 0, write)
		}
	}
	write()
	write()
	return x
}

func (x *readsAfterWatches) watchAndRead(s *Script) {
	w, patient, over := s.run.workload, router.Options{Timeout: patientTimeout}, false
	watcher, reader := w.clients[0], w.clients[1]
	watcher.do(shard.Command{Kind: shard.KindAllocate}, patient, 0, func(newest shard.Result, err error) {
		if over = err != nil; over {
			return
		}
		var watch *router.Watch
		opened := func(after shard.Revision, err error) {
			s.run.cluster.checker.check(err)
			reader.do(shard.Command{Kind: shard.KindGet, Key: x.key}, patient, 0, func(res shard.Result, err error) {
				if over = true; err == nil && res.Found {
					x.pairs = append(x.pairs, readAfterWatch{res.Revision, after, newest.Revision})
				}
				watch.Cancel(context.Canceled)
			})
		}
		o := router.WatchOptions{Span: shard.UserSpan(), After: newest.Revision}
		revisions := shard.Revisions{Newest: newest.Revision}
		if len(x.pairs)%2 == 0 { // as etcd's API does
			watch = watcher.watch(o, func() {}).watch
			watcher.core.AwaitWatchStart(router.WatchStartOptions{Span: o.Span, Revisions: revisions}, opened)
			return
		}
		watch, err = watcher.core.WatchFromNow(o, revisions, func(after shard.Revision) { opened(after, nil) })
		s.run.cluster.checker.check(err)
	})
	s.Until("a read has followed a watch", func() bool { return over })
}

// check ends the writes, and requires that each is in the read or the watch of every pair.
func (x *readsAfterWatches) check(s *Script) {
	x.writing = false
	s.Sleep(time.Second) // the logs have all earlier writes
	onKey := router.WatchOptions{Span: shard.Span{Start: x.key, End: append(slices.Clone(x.key), 0)}}
	for _, p := range x.pairs {
		if lost := s.run.cluster.checker.writes.model.events(&onKey, min(p.read, p.after), p.after); len(lost) > 0 {
			s.Require(false, "%s is in neither a watch after %d nor a later read", formatEvent(&lost[0]), p.after)
		}
	}
}

// The shard of the key splits, merges and gets other leaders.
func watchThenRead(s *Script) {
	c, x := s.run.cluster, startReadsAfterWatches(s)
	stop := s.Go(func(s *Script) {
		for {
			x.watchAndRead(s)
		}
	})
	border := append(slices.Clone(x.key), 's')
	for _, node := range c.nodes {
		s.Split(border)
		s.TransferLeader(c.descriptorOf(x.key).ID, node)
		s.Merge(border)
	}
	s.Until("enough reads have followed a watch", func() bool { return len(x.pairs) >= 50 })
	stop()
	x.check(s)
}

// The watcher cannot reach a leader that serves the reader. The first watch begins above a write that is stuck in a
// sync for longer than the watch waits. Later ones open at once, beside writes that are merely slow.
func watchWithoutShards(s *Script) {
	c, w := s.run.cluster, s.run.workload
	s.Until("all shards have leaders", func() bool { // elections need syncs
		lacksLeader := func(key []byte) bool { return s.Leader(c.descriptorOf(key).ID) == nil }
		return s.Leader(shard.MetaID) != nil && !slices.ContainsFunc(w.keys, lacksLeader)
	})
	leader := c.nodes[(slices.Index(c.nodes, s.Leader(shard.MetaID))+1)%len(c.nodes)]
	s.TransferLeader(c.descriptorOf(w.keys[3]).ID, leader)
	x := startReadsAfterWatches(s)
	s.Sleep(200 * time.Millisecond)
	c.net.Block(w.clients[0].env.name, leader.Name)
	delaySyncs := func(d time.Duration) {
		for _, n := range c.nodes {
			n.env.slowBetween(storageSyncQueue, delayRange{d, d})
		}
	}
	delaySyncs(4 * time.Second)
	s.Sleep(100 * time.Millisecond)
	delaySyncs(50 * time.Millisecond)
	began := c.loop.now
	for range 20 {
		x.watchAndRead(s)
		s.Require(c.loop.now-began < 10*time.Second, "each watch waits for the leader")
	}
	delaySyncs(0)
	c.net.Heal()
	x.check(s)
	early := func(p readAfterWatch) bool { return p.after < p.newest }
	s.Require(slices.ContainsFunc(x.pairs, early), "no watch has begun at an earlier revision")
}

// One part of the keys after the other is busy. Then its shard splits, merges, gets another leader or falls quiet.
func watchLoans(s *Script) {
	c, w := s.run.cluster, s.run.workload
	for _, fragments := range []bool{false, true} {
		for _, pause := range []time.Duration{0, 300 * time.Millisecond} {
			o := router.WatchOptions{Span: shard.UserSpan(), BufferBytes: 4000, Fragments: fragments}
			s.watchFromNow(o).pauseMax = pause
		}
	}
	for i, keys := range slices.Collect(slices.Chunk(w.keys, 30)) {
		s.Fill(shard.Span{Start: keys[0], End: keys[29]})
		switch d := c.descriptorOf(keys[15]); i % 4 {
		case 0:
			s.Split(append(slices.Clone(keys[15]), 's'))
		case 1:
			s.Merge(d.Span.End)
		case 2:
			s.TransferLeader(d.ID, c.nodes[(slices.Index(c.nodes, s.Leader(d.ID))+1)%len(c.nodes)])
		}
		s.Sleep(1200 * time.Millisecond)
	}
	loans, recalls := w.watchLoans()
	s.Require(recalls > 0, "none of %d loans was recalled", loans)
}

// Both watches are in the shard of the sweep.
func unrelatedWatchGoesOn(s *Script) {
	w := s.run.workload
	deleted := shard.Span{Start: w.keys[1], End: w.keys[70]}
	s.Fill(deleted)
	unrelated := s.watchFromNow(router.WatchOptions{Span: shard.Span{Start: w.keys[0], End: deleted.Start}})
	across := s.watchFromNow(router.WatchOptions{Span: shard.Span{Start: w.keys[0], End: deleted.End}, BufferBytes: 1, Fragments: true})
	o := s.DeleteAll(deleted)
	s.Until("the delete returns", func() bool { return o.Outcome != pending })
	unrelated.requestProgress(o.Result.Revision)
	s.Until("the unrelated watch has passed the delete", func() bool { return unrelated.closed >= o.Result.Revision })
	s.Require(s.run.cluster.whySweepsRemain() != "" && across.closed < o.Result.Revision, "the unrelated watch has waited for the sweep")
	s.Until("the other watch has the delete", func() bool { return across.closed >= o.Result.Revision })
	s.Require(w.Fragments > 0, "the delete has come in one piece")
}
