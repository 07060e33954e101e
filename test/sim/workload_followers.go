package sim

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// readAtFollower runs a random read whose revision a node chooses, or that a follower may serve. The model checks each
// like any read at a revision.
func (wc *workloadClient) readAtFollower(key []byte, timeout time.Duration, then func()) {
	c := wc.workload.cluster
	rest := shard.Span{Start: key, End: shard.UserSpan().End}
	n := c.nodes[c.loop.rand.IntN(len(c.nodes))]
	switch kind := c.loop.rand.IntN(10); {
	case kind == 0 && wc.core.IsActive(clusterversion.V15) && c.loop.rand.IntN(2) == 0:
		wc.scanAtNewest(rest, timeout, then)
		return
	case kind == 0:
		wc.getAtChosenRevision(shard.Command{Kind: shard.KindGet, Key: key, AtNewest: true}, timeout, then)
		return
	case kind == 1:
		stale := shard.Command{Kind: shard.KindGet, Key: key, AnyReplica: true, Stale: true}
		wc.getAtChosenRevision(stale, timeout, then)
		return
	case kind == 2:
		wc.scanStale(rest, timeout, then)
		return
	case kind == 8:
		wc.getNearby(key, wc.workload.observed.newestRevision(), timeout, then)
		return
	case !n.Serving():
	case kind == 9:
		wc.workload.clientAt(n).getNearby(key, n.store().LocalReader().State(rest).Newest, timeout, func() {})
	case kind == 3:
		future := shard.Command{Kind: shard.KindGet, Key: key, Revision: shard.MaxRevision}
		n.node.Router().Do(future, timeout, func(_ shard.Result, err error) {
			if err == nil {
				c.checker.Fail("a node's read at revision %d, which was never allocated, was answered", future.Revision)
			}
		})
	case kind == 4:
		wc.workload.serializableAlone(n, rest)
		wc.scanThrough(n, rest, n.store().LocalReader().State(rest).Closed, func(error) {})
	case kind == 5:
		own := wc.workload.clientAt(n)
		value := wc.workload.value(own.id)
		put := shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(value)}
		o := own.begin(&Op{Kind: shard.KindPut, Value: value}, key)
		own.do(put, router.Options{Timeout: timeout}, 0, own.onWriteResult(o, func() {
			if n.Serving() {
				wc.workload.serializableAlone(n, rest)
			}
		}))
	default:
		wc.closeAndScan(n, rest, n.store().LocalReader().State(rest).Newest, func(error) {})
	}
	then() // the node may crash before it has the answer
}

// getNearby runs a later read of a transaction, for which the nearest replica asks its leader.
func (wc *workloadClient) getNearby(key []byte, rev shard.Revision, timeout time.Duration, then func()) {
	get := shard.Command{Kind: shard.KindGet, Key: key, Revision: max(rev, shard.InitialRevision), AnyReplica: true,
		Stale: true}
	wc.getAndCheck(get, timeout, then)
}

// clientAt returns a client that calls through a node's own router, as one of etcd does.
func (w *Workload) clientAt(n *Node) *workloadClient {
	w.clientsMade++
	return &workloadClient{workload: w, id: w.clientsMade, env: n.env, core: n.node.Router(), timeoutMax: patientTimeout,
		atNode: true}
}

// serializableAlone checks both revisions that etcd's API may choose for a serializable read without the oracle. It
// returns the one that needs no leaders either, or 0 if the read would wait.
func (w *Workload) serializableAlone(n *Node, span shard.Span) shard.Revision {
	reader := n.store().LocalReader()
	local := reader.State(span)
	if local.Complete && !local.Behind {
		w.checkSerializable(n, span, local.Newest)
	}
	if !local.Complete || !reader.OwnWrites().Covers(span, local.Closed) {
		return 0
	}
	w.checkSerializable(n, span, local.Closed)
	return local.Closed
}

// getAtChosenRevision runs a get that reports its revision. With AtNewest that is an answer of the oracle, too.
func (wc *workloadClient) getAtChosenRevision(cmd shard.Command, timeout time.Duration, then func()) {
	w, c := wc.workload, wc.workload.cluster
	s := &RevisionRead{Shard: c.shardOf(cmd.Key), Key: string(cmd.Key), RevisionChosen: true, Client: wc.id,
		Call: w.history.tick(), Time: c.loop.now}
	known := w.observed.newestRevision()
	wc.do(cmd, router.Options{Timeout: timeout}, 0, func(res shard.Result, err error) {
		if err == nil {
			s.Revision = res.ReadAt
			s.Found, s.Value, s.FoundRevision = res.Found, string(res.Value), res.Revision
			w.Reads++
			w.history.AddRead(s)
			w.checkStale(s.Time, shard.Span{Start: cmd.Key, End: append(slices.Clip(cmd.Key), 0)}, s.Revision)
			if s.Revision == 0 || (cmd.AtNewest && s.Revision < known) {
				c.checker.Fail("revisions do not follow real time: %v began after revision %d", s, known)
			}
		}
		c.trace.Detail(c.loop.now, wc.env.name, "%v: %v", s, err)
		then()
	})
}

// scanAtNewest reads the first page of a transaction, which brings its revision.
func (wc *workloadClient) scanAtNewest(span shard.Span, timeout time.Duration, then func()) {
	w := wc.workload
	cmd := shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End, AtNewest: true}
	call, began, known := w.history.tick(), w.cluster.loop.now, w.observed.newestRevision()
	wc.do(cmd, router.Options{Timeout: timeout}, 0, func(res shard.Result, err error) {
		if err == nil {
			page := cmd
			page.Revision = res.Revision
			wc.recordPage(&page, &res, call, began)
			if res.Revision == 0 || res.Revision < known {
				w.cluster.checker.Fail("revisions do not follow real time: a scan at %d began after revision %d",
					res.Revision, known)
			}
		}
		then()
	})
}

// scanStale reads a span at the revision that the replica of its first page chooses.
func (wc *workloadClient) scanStale(span shard.Span, timeout time.Duration, then func()) {
	w := wc.workload
	cmd := shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End, AnyReplica: true, Stale: true}
	call, began := w.history.tick(), w.cluster.loop.now
	wc.do(cmd, router.Options{Timeout: timeout}, 0, func(res shard.Result, err error) {
		next := cmd
		if next.Revision = res.Revision; err == nil {
			wc.recordPage(&next, &res, call, began)
			w.checkStale(began, span, res.Revision)
		}
		if next.Start = res.Resume; next.Start == nil {
			then()
			return
		}
		wc.scanAllPages(next, timeout, then)
	})
}

// closeAndScan reads a span as a node does for a client of etcd. done is not called if the node crashes.
func (wc *workloadClient) closeAndScan(n *Node, span shard.Span, at shard.Revision, done func(error)) {
	n.store().LocalReader().CloseUpTo(span, at, func() { wc.scanThrough(n, span, at, done) })
}

// scanThrough reads one page after the other through a node's own router. It reads nothing at revision 0.
func (wc *workloadClient) scanThrough(n *Node, span shard.Span, at shard.Revision, done func(error)) {
	if at == 0 || !n.Serving() {
		done(shard.ErrUnavailable)
		return
	}
	w := wc.workload
	cmd := shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End, Revision: at}
	cmd.CountOnly = w.cluster.loop.rand.IntN(8) == 0
	call, began := w.history.tick(), w.cluster.loop.now
	n.node.Router().Do(cmd, time.Second, func(res shard.Result, err error) {
		if err == nil {
			wc.recordPage(&cmd, &res, call, began)
		}
		w.checkRefusedRead(at, err)
		wc.traceScan(&cmd, &res, err)
		if span.Start = res.Resume; span.Start == nil {
			done(err)
			return
		}
		wc.scanThrough(n, span, at, done)
	})
}
