package sim

import (
	"bytes"
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// readRandomRevision runs a random read at a revision, or a command for the oracle.
func (wc *workloadClient) readRandomRevision(key []byte, timeout time.Duration, then func()) {
	l := wc.workload.cluster.loop
	anyReplica := l.rand.IntN(3) > 0
	switch l.rand.IntN(14) {
	case 10, 11, 12, 13:
		wc.readAtFollower(key, timeout, then)
	case 0:
		wc.allocateRevision(timeout, func(shard.Revision) { then() })
	case 1, 2:
		wc.scanAllAtRevision(anyReplica, timeout, then)
	case 3:
		wc.readFutureRevision(key, anyReplica, timeout, then)
	case 4:
		wc.compact(timeout, then)
	case 5:
		wc.allocateRevision(timeout, func(rev shard.Revision) {
			if rev == 0 {
				then()
				return
			}
			wc.countAtRevision(rev, anyReplica, timeout, then)
		})
	default:
		rev := wc.workload.observed.randomRevision()
		switch {
		case rev == 0:
			then()
		case l.rand.IntN(4) == 0:
			wc.countAtRevision(rev, anyReplica, timeout, then)
		case l.rand.IntN(3) == 0:
			cmd := shard.Command{Kind: shard.KindScan, Start: key, End: shard.UserSpan().End, Revision: rev, AnyReplica: anyReplica, Limit: uint64(l.rand.IntN(5))}
			wc.scanAtRevision(cmd, timeout, func(shard.Result, error) { then() })
		default:
			wc.getAtRevision(key, rev, anyReplica, timeout, then)
		}
	}
}

// compact compacts to a revision near a known one, or advances the revision. Clients do so in one second of eight.
// In between only the retention advances the compacted revision.
func (wc *workloadClient) compact(timeout time.Duration, then func()) {
	c := wc.workload.cluster
	cmd := shard.Command{Kind: shard.KindCompact, Revision: wc.workload.observed.randomRevision() + shard.Revision(c.loop.rand.IntN(10))}
	n := c.nodes[c.loop.rand.IntN(len(c.nodes))]
	switch {
	case c.loop.now/time.Second%8 != 2:
	case c.loop.rand.IntN(4) > 0:
		wc.do(cmd, router.Options{Timeout: timeout}, 0, func(shard.Result, error) { then() })
		return
	case n.Serving(): // only nodes send an advance; this one may crash before it has the answer
		cmd.Kind, cmd.Revision = shard.KindAdvanceRevision, cmd.Revision+1<<c.loop.rand.IntN(30)
		c.checker.compaction.advanced = max(c.checker.compaction.advanced, cmd.Revision)
		before := c.checker.compaction.answered
		n.node.Router().Do(cmd, timeout, func(res shard.Result, err error) { c.checker.checkOracleAnswer(before, &cmd, &res, err) })
	}
	then()
}

// randomRevision returns a random revision that some client knows, or 0.
func (m *observations) randomRevision() shard.Revision {
	if m.loop.rand.IntN(2) == 0 {
		return m.kept[m.loop.rand.IntN(len(m.kept))]
	}
	return m.recent[m.loop.rand.IntN(len(m.recent))]
}

// allocateRevision allocates a revision, or asks for the newest one, as a client does before it reads
// at it.
func (wc *workloadClient) allocateRevision(timeout time.Duration, then func(shard.Revision)) {
	cluster := wc.workload.cluster
	n := cluster.loop.rand.IntN(2)
	o := wc.workload.history.Begin(&Op{Client: wc.id, Kind: shard.KindAllocate, Shard: shard.MetaID, Count: shard.Revision(n), Time: cluster.loop.now})
	wc.do(shard.Command{Kind: shard.KindAllocate, Limit: uint64(n)}, router.Options{Timeout: timeout}, 0, func(res shard.Result, err error) {
		outcome := refused
		if err == nil {
			outcome = done
			o.Revision = res.Revision
			wc.workload.observed.recordRevision(res.Revision)
			if res.Revision == 0 || res.Count != uint64(n) {
				cluster.checker.Fail("an allocation of %d revisions returned %d up to %d", n, res.Count, res.Revision)
			}
		}
		wc.workload.history.End(o, outcome)
		cluster.trace.Detail(cluster.loop.now, wc.env.name, "%v: %v", o, err)
		then(o.Revision)
	})
}

// scanAllAtRevision allocates a revision and reads all keys at it.
func (wc *workloadClient) scanAllAtRevision(anyReplica bool, timeout time.Duration, then func()) {
	wc.allocateRevision(timeout, func(rev shard.Revision) {
		if rev == 0 {
			then()
			return
		}
		cmd := shard.Command{Kind: shard.KindScan, Start: shard.UserSpan().Start, End: shard.UserSpan().End, Revision: rev, AnyReplica: anyReplica}
		wc.scanAllPages(cmd, timeout, then)
	})
}

// scanAllPages reads one page after the other at a revision, until the last one or an error.
func (wc *workloadClient) scanAllPages(cmd shard.Command, timeout time.Duration, then func()) {
	wc.scanAtRevision(cmd, timeout, func(res shard.Result, err error) {
		if err != nil || res.Resume == nil {
			then()
			return
		}
		cmd.Start = res.Resume
		wc.scanAllPages(cmd, timeout, then)
	})
}

func (wc *workloadClient) getAtRevision(key []byte, rev shard.Revision, anyReplica bool, timeout time.Duration, then func()) {
	wc.getAndCheck(shard.Command{Kind: shard.KindGet, Key: key, Revision: rev, AnyReplica: anyReplica}, timeout, then)
}

// getAndCheck runs a get at a revision.
func (wc *workloadClient) getAndCheck(cmd shard.Command, timeout time.Duration, then func()) {
	cluster, call := wc.workload.cluster, wc.workload.history.tick()
	began, key, rev := cluster.loop.now, cmd.Key, cmd.Revision
	wc.do(cmd, router.Options{Timeout: timeout, PreferLeader: cmd.Stale && call%2 == 0}, 0, func(res shard.Result, err error) {
		s := &RevisionRead{Revision: rev, Shard: cluster.shardOf(key), Key: string(key), Found: res.Found, Value: string(res.Value), FoundRevision: res.Revision, RevisionChosen: true, Client: wc.id, Call: call, Time: began}
		if !s.Found {
			s.Value, s.FoundRevision = "", 0
		}
		if err == nil {
			wc.workload.Reads++
			wc.workload.RevisionReads++
			wc.workload.history.AddRead(s)
		}
		wc.workload.checkRefusedRead(rev, err)
		cluster.trace.Detail(cluster.loop.now, wc.env.name, "%v: %v", s, err)
		then()
	})
}

// scanAtRevision reads a page at a revision.
func (wc *workloadClient) scanAtRevision(cmd shard.Command, timeout time.Duration, then func(shard.Result, error)) {
	cluster, call := wc.workload.cluster, wc.workload.history.tick()
	began := cluster.loop.now
	wc.do(cmd, router.Options{Timeout: timeout}, 0, func(res shard.Result, err error) {
		if err == nil {
			wc.workload.Reads++
			wc.workload.RevisionReads++
			wc.recordPage(&cmd, &res, call, began)
		}
		wc.workload.checkRefusedRead(cmd.Revision, err)
		wc.traceScan(&cmd, &res, err)
		then(res, err)
	})
}

// recordPage records what a page at a revision says about each key that it covers.
func (wc *workloadClient) recordPage(cmd *shard.Command, res *shard.Result, call int64, began time.Duration) {
	cluster := wc.workload.cluster
	if res.Revision != cmd.Revision {
		cluster.checker.Fail("a scan at revision %d was answered at %d", cmd.Revision, res.Revision)
	}
	page := wc.checkPage(cmd, res)
	if cmd.CountOnly {
		cluster.checker.checkCount(page, cmd.Revision, res.Count)
		return
	}
	rows := rowsByKey(res)
	for _, key := range wc.workload.keys {
		if !page.Contains(key) {
			continue
		}
		s := &RevisionRead{Revision: cmd.Revision, Shard: cluster.shardOf(key), Key: string(key), RevisionChosen: true, Client: wc.id, Call: call, Time: began}
		if row := rows[s.Key]; row != nil {
			s.Found, s.Value, s.FoundRevision = true, string(row.Value), row.Revision
			delete(rows, s.Key)
		}
		wc.workload.history.AddRead(s)
	}
	for i := range res.Rows {
		if row := &res.Rows[i]; isOfOutbox(row.Key) {
			cluster.checker.check(wc.workload.checkOutboxRow(row, cmd.Revision))
		} else if key := string(row.Key); rows[key] != nil && !cluster.checker.writes.isRestored(key) {
			cluster.checker.Fail("a scan found key %q, which was never written", res.Rows[i].Key)
		}
	}
}

// checkRefusedRead checks the error of a read at a revision that a client knew.
func (w *Workload) checkRefusedRead(rev shard.Revision, err error) {
	checker := w.cluster.checker
	switch {
	case errors.Is(err, shard.ErrFutureRevision):
		checker.Fail("allocated revision %d was refused as a future one", rev)
	case errors.Is(err, shard.ErrCompacted):
		w.Compacted++
		if rev >= max(checker.gcThresholdMax, checker.compaction.advanced, checker.compaction.requested) {
			checker.Fail("a read at revision %d was refused as compacted, and no GC threshold is above %d", rev, checker.gcThresholdMax)
		}
	}
}

// readFutureRevision reads at a revision that was never allocated.
func (wc *workloadClient) readFutureRevision(key []byte, anyReplica bool, timeout time.Duration, then func()) {
	cluster := wc.workload.cluster
	rev := shard.MaxRevision - shard.Revision(cluster.loop.rand.IntN(2))
	wc.do(shard.Command{Kind: shard.KindGet, Key: bytes.Clone(key), Revision: rev, AnyReplica: anyReplica}, router.Options{Timeout: timeout}, 0, func(_ shard.Result, err error) {
		if err == nil {
			cluster.checker.Fail("a read at revision %d, which was never allocated, was answered", rev)
		}
		then()
	})
}

// rereadOnAllNodes reads every key on every node at revisions that were read before, one after
// the other, and then calls then. It skips a read that is not answered within a second.
func (w *Workload) rereadOnAllNodes(then func()) {
	type question struct {
		node *Node
		key  []byte
		rev  shard.Revision
	}
	var questions []question
	for _, rev := range append(w.observed.kept[:], w.observed.recent[:2]...) {
		for _, key := range w.keys {
			for _, n := range w.cluster.nodes {
				if rev != 0 && !n.staysDown {
					questions = append(questions, question{n, key, rev})
				}
			}
		}
	}
	s := NewRawClient(w, 0)
	var ask func(i int)
	ask = func(i int) {
		if i == len(questions) {
			then()
			return
		}
		over := false
		next := func() {
			if !over {
				over = true
				ask(i + 1)
			}
		}
		s.readAtRevision(questions[i].node, questions[i].key, questions[i].rev, next)
		s.env.after(time.Second, "given up", next)
	}
	ask(0)
}
