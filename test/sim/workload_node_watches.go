package sim

import (
	"context"
	"time"

	"github.com/kiloraft/kiloraft/router"
)

// scheduleNodeWatch begins random watches on random nodes, as etcd's clients do. Each ends with its node.
func (w *Workload) scheduleNodeWatch() {
	c, l := w.cluster, w.cluster.loop
	l.After(l.between(0, time.Second), "node watch", func() {
		if w.stopped {
			return
		}
		w.scheduleNodeWatch()
		n := c.nodes[l.rand.IntN(len(c.nodes))]
		if !n.Serving() {
			return
		}
		x := w.watchAt(n, w.randomWatchOptions())
		x.pauseMax = []time.Duration{0, 0, 50 * time.Millisecond, 2 * time.Second}[l.rand.IntN(4)]
		if l.rand.IntN(3) == 0 {
			x.scheduleProgress()
		}
		n.env.after(l.between(0, 10*time.Second), "cancel", func() {
			if !w.stopped {
				x.watch.Cancel(context.Canceled)
			}
		})
	})
}

// watchAt begins a watch through a node's watch router, which reads values from the node's replicas.
func (w *Workload) watchAt(n *Node, o router.WatchOptions) *watcher {
	if n.watchClient == nil || n.watchClient.env != n.env {
		w.clientsMade++
		n.watchClient = &workloadClient{workload: w, id: w.clientsMade, env: n.env, core: n.node.NewWatchRouter(),
			atNode: true}
	}
	return n.watchClient.watch(o, func() {})
}
