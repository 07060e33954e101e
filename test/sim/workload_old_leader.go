package sim

import (
	"context"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// The client library soon leaves a node that is silent. A client of etcd's API does not: its node's own router serves
// it, and prefers the leaders on that node. The clients in this file are such ones.

// oldLeaderKeysMax bounds the keys that useOldLeader asks about.
const oldLeaderKeysMax = 6

// useOldLeader sends a node all kinds of requests after d, when it may have been replaced. Each result would show what
// the node has missed since now: values, compares, the newest revision, the progress of watches and ends of leases.
func (w *Workload) useOldLeader(n *Node, d time.Duration) {
	l, wc, leases := w.cluster.loop, w.clientAt(n), w.leases
	n.env.after(d, "use the old leader", func() {
		if w.stopped {
			return
		}
		const timeout = 2 * time.Second
		for range oldLeaderKeysMax {
			switch key := w.keys[l.rand.IntN(len(w.keys))]; l.rand.IntN(4) {
			case 0:
				wc.get(key, timeout, func(error) {})
			case 1:
				wc.runMultiOp(wc.compareAndSwap(key), timeout, 0, func() {})
			default:
				wc.runRandomOp(func() {})
			}
		}
		wc.allocateRevision(timeout, func(shard.Revision) {})
		for _, id := range leases {
			if id != 0 {
				wc.renew(id, func(bool) {})
			}
		}
		for _, x := range w.watchers {
			if x.client.env == n.env && !x.ended {
				x.requestProgress(w.observed.newestRevision())
			}
		}
	})
}

// startBackups runs one backup after the other through each node, and through the first client.
func (w *Workload) startBackups() {
	w.scheduleBackup(func() *workloadClient { return w.clients[0] })
	for _, n := range w.cluster.nodes[:min(len(w.cluster.nodes), backupNodesMax)] {
		w.scheduleBackup(func() *workloadClient {
			if !n.Serving() {
				return nil
			}
			return w.clientAt(n)
		})
	}
}

const (
	backupNodesMax    = 5
	backupDurationMax = 6 * time.Second
)

// scheduleBackup runs backups until the workload stops. client returns nil while there is none.
func (w *Workload) scheduleBackup(client func() *workloadClient) {
	l := w.cluster.loop
	var wc *workloadClient
	var until time.Duration
	var check func()
	check = func() {
		if w.stopped {
			return
		}
		if wc == nil || wc.env.closed || l.now > until {
			if wc = client(); wc != nil {
				until = l.now + l.between(0, backupDurationMax)
				wc.backUp(until, func(*watcher) {})
			}
		}
		l.After(200*time.Millisecond, "back up", check)
	}
	check()
}

// backUp reads as a backup does: all keys at the newest revision, and all events after it up to a simulated time.
// watching is called unless the newest revision was refused.
func (wc *workloadClient) backUp(until time.Duration, watching func(*watcher)) {
	const timeout = 2 * time.Second
	w, all := wc.workload, shard.UserSpan()
	wc.allocateRevision(timeout, func(at shard.Revision) {
		if at == 0 || w.stopped {
			return
		}
		scan := shard.Command{Kind: shard.KindScan, Start: all.Start, End: all.End, Revision: at}
		wc.scanAllPages(scan, timeout, func() {})
		x := wc.watch(router.WatchOptions{Span: all, After: at}, func() {})
		x.scheduleProgress()
		wc.env.after(until-w.cluster.loop.now, "cancel", func() {
			if !w.stopped {
				x.watch.Cancel(context.Canceled)
			}
		})
		watching(x)
	})
}
