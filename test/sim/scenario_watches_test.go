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

// One client begins a watch from now, as client.Client.Watch does, and then another one reads a busy key of it.
// Meanwhile the key's shard splits, merges and gets other leaders.
func watchThenRead(s *Script) {
	c, w := s.run.cluster, s.run.workload
	key, patient := w.keys[3], router.Options{Timeout: patientTimeout}
	var write func()
	writing := true
	write = func() {
		if writing {
			value := w.value(w.clients[0].id)
			put := shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(value)}
			w.clients[0].write(&Op{Kind: shard.KindPut, Value: value}, put, patientTimeout, 0, write)
		}
	}
	write()
	write()
	type pair struct{ read, after shard.Revision }
	var pairs []pair
	watchAndRead := func(s *Script) {
		over := false
		w.clients[0].do(shard.Command{Kind: shard.KindAllocate}, patient, 0, func(newest shard.Result, err error) {
			if over = err != nil; over {
				return
			}
			x := w.clients[0].watch(router.WatchOptions{Span: shard.UserSpan(), After: newest.Revision}, func() {})
			w.clients[0].core.AwaitClosed(shard.UserSpan(), newest.Revision, func(err error) {
				c.checker.check(err)
				get := shard.Command{Kind: shard.KindGet, Key: key}
				w.clients[1].do(get, patient, 0, func(res shard.Result, err error) {
					if over = true; err == nil && res.Found {
						pairs = append(pairs, pair{res.Revision, newest.Revision})
					}
					x.watch.Cancel(context.Canceled)
				})
			})
		})
		s.Until("a read has followed a watch", func() bool { return over })
	}
	stop := s.Go(func(s *Script) {
		for {
			watchAndRead(s)
		}
	})
	border := append(slices.Clone(key), 's')
	for _, node := range c.nodes {
		s.Split(border)
		s.TransferLeader(c.descriptorOf(key).ID, node)
		s.Merge(border)
	}
	s.Until("enough reads have followed a watch", func() bool { return len(pairs) >= 50 })
	stop()
	writing = false
	s.Sleep(time.Second) // the logs have all earlier writes
	onKey := router.WatchOptions{Span: shard.Span{Start: key, End: append(slices.Clone(key), 0)}}
	for _, p := range pairs {
		if lost := c.checker.writes.model.events(&onKey, min(p.read, p.after), p.after); len(lost) > 0 {
			s.Require(false, "%s is in neither a watch after %d nor a later read", formatEvent(&lost[0]), p.after)
		}
	}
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
