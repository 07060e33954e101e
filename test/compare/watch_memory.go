package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
)

const idleWatches = 10_000

// idle measures a cluster without and with watches of keys that nobody writes.
func (w *watchTurn) idle(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	store, err := client.Open(ctx, client.Options{Endpoints: w.cluster.endpoints()})
	if err != nil {
		return err
	}
	defer store.Close()
	before, err := w.readIdleCosts(ctx)
	if err != nil {
		return err
	}
	if _, err := bench.OpenWatches(ctx, store, &bench.Config{Watchers: idleWatches, WatchKeys: true, Keys: idleWatches, Timeout: readyTimeout}); err != nil {
		return err
	}
	after, err := w.readIdleCosts(ctx)
	if err != nil {
		return err
	}
	name := words.Count(idleWatches) + " idle watches"
	w.note("no watches: CPU of all nodes, % of a core", before.corePercent)
	w.note(name+": CPU of all nodes, % of a core", after.corePercent)
	w.note(name+": heap on the nodes, B each", (after.nodesHeap-before.nodesHeap)/idleWatches)
	w.note(name+": heap in the client, B each", (after.clientHeap-before.clientHeap)/idleWatches)
	return nil
}

type idleCosts struct{ corePercent, nodesHeap, clientHeap float64 }

func (w *watchTurn) readIdleCosts(ctx context.Context) (c idleCosts, err error) {
	if !bench.Sleep(ctx, w.duration/2) { // lets the nodes become quiet
		return c, ctx.Err()
	}
	share, err := w.cluster.coreShare(ctx, w.duration)
	if err != nil {
		return c, err
	}
	c.corePercent = 100 * share
	var own runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&own)
	c.clientHeap = float64(own.HeapAlloc)
	heaps, err := w.cluster.liveHeaps(ctx, 2)
	for _, heap := range heaps {
		c.nodesHeap += heap
	}
	return c, err
}

// catchUp puts a different key for each event, and replays the events: at once, while the nodes compact them, and then in rounds
// at rest. During a last replay the nodes collect garbage all the time. What they allocate during a collection counts as live.
func (w *watchTurn) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*loadTimeout)
	defer cancel()
	store, err := client.Open(ctx, client.Options{Endpoints: w.cluster.endpoints()})
	if err != nil {
		return err
	}
	defer store.Close()
	newest, err := store.Revision(ctx)
	if err != nil {
		return err
	}
	fill := w.task(w.cluster, bench.Get, 1)
	fill.Fill, fill.Keys, fill.Duration = true, w.watchEvents, time.Millisecond
	if _, err := w.run(ctx, fill); err != nil {
		return err
	}
	name := "from " + words.Count(w.watchEvents) + " events ago"
	for round := range 1 + w.rounds {
		figure := name + ", right after they were written: events/s"
		if round > 0 {
			figure, err = name+": events/s", w.awaitRest(ctx)
		}
		began := time.Now()
		if err = cmp.Or(err, w.replay(ctx, store, newest+1)); err != nil {
			return err
		}
		w.note(figure, float64(w.watchEvents)/time.Since(began).Seconds())
	}
	added, err := w.cluster.heapAddedBy(ctx, func() error { return w.replay(ctx, store, newest+1) })
	if err == nil {
		w.note(name+": most heap added on a node, MiB", added/(1<<20))
	}
	return err
}

func (w *watchTurn) replay(ctx context.Context, store *client.Client, first client.Revision) error {
	watcher, err := store.Watch(ctx, client.WatchOptions{From: first})
	if err != nil {
		return err
	}
	defer watcher.Close()
	for events := uint64(0); events < w.watchEvents; {
		res, err := watcher.Next()
		if err != nil {
			return err
		}
		events += uint64(len(res.Events))
	}
	return nil
}

// heapAddedBy returns the most bytes by which a node's live heap was seen to have grown while work ran.
func (c *cluster) heapAddedBy(ctx context.Context, work func() error) (most float64, err error) {
	before, err := c.liveHeaps(ctx, 2)
	if err != nil {
		return 0, err
	}
	done := make(chan error, 1)
	go func() { done <- work() }()
	for len(done) == 0 && bench.Sleep(ctx, 50*time.Millisecond) {
		heaps, err := c.liveHeaps(ctx, 1)
		if err != nil {
			return 0, err
		}
		for i := range heaps {
			most = max(most, heaps[i]-before[i])
		}
	}
	return most, <-done
}

// liveHeaps returns the bytes of each node's Go heap after some garbage collections. Two empty every sync.Pool.
func (c *cluster) liveHeaps(ctx context.Context, collections int) (heaps [clusterNodes]float64, err error) {
	for range collections {
		for i, n := range c.Nodes {
			if heaps[i], err = n.liveHeap(ctx); err != nil {
				return heaps, fmt.Errorf("the heap of node %d: %w", i+1, err)
			}
		}
	}
	return heaps, nil
}

func (n *node) liveHeap(ctx context.Context) (bytes float64, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+"/debug/pprof/heap?gc=1&debug=1", nil)
	if err != nil {
		return 0, err
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return 0, err
	}
	_, number, _ := strings.Cut(string(text), "# HeapAlloc = ")
	_, err = fmt.Sscan(number, &bytes)
	return bytes, err
}
