package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestBadInputOfWatches has clients ask for too much. The node's memory is bounded meanwhile, and is released afterwards.
func TestBadInputOfWatches(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	s := startServer(t)
	s.runWatchTest("Options", badWatchOptions)
	s.runWatchTest("ManyOnOneStream", manyWatchesOnOneStream)
	s.runWatchTest("MoreEventsThanAStreamHolds", moreEventsThanAStreamHolds)
	s.runWatchTest("StreamThatIsNeverRead", s.watchWithoutReading)
}

// liveHeap returns the bytes of the node's heap, after the two collections that empty every sync.Pool.
func (c *watchTest) liveHeap() float64 {
	for range 2 {
		r, err := http.Get("http://" + c.Nodes[0].HTTP + "/debug/pprof/heap?gc=1")
		c.must(err)
		c.must(errorOf(io.Copy(io.Discard, r.Body)))
		c.must(r.Body.Close())
	}
	return c.Nodes[0].metric("go_memstats_heap_alloc_bytes")
}

func (c *watchTest) checkHeap(before, addedMax float64) {
	c.t.Helper()
	added := c.liveHeap() - before
	if c.t.Logf("the heap has grown by %.0f bytes", added); added > addedMax {
		c.t.Errorf("that is more than %.0f", addedMax)
	}
}

func badWatchOptions(c *watchTest) {
	a, b := []byte("a"), []byte("b")
	for i, o := range []client.WatchOptions{{Start: a, End: a}, {Start: b, End: a}, {Key: a, End: b}, {Key: []byte{}}, {Key: make([]byte, 9000)}, {Start: make([]byte, 9000)}, {From: 1<<64 - 1}} {
		if err := wantErrorType[*client.InvalidError](errorOf(c.cl.Watch(c.ctx, o))); err != nil {
			c.t.Errorf("options %d: %v", i, err)
		}
	}
	last := c.put("future", "")
	w := c.watch(client.WatchOptions{From: last.revision + 5})
	for last.revision < w.From() {
		last = c.put("future", "")
	}
	c.expect(w, last)
}

func manyWatchesOnOneStream(c *watchTest) {
	const watches = 100_000
	before, next := c.liveHeap(), c.put("now", "").revision+1
	var last *client.Watcher
	for i := range watches {
		last = c.watch(client.WatchOptions{Key: fmt.Append(nil, i+1), From: next})
	}
	c.awaitTotal("watches", watches)
	c.expect(last, c.put(fmt.Sprint(watches), ""))
	c.checkHeap(before, watches*4<<10)
	for range 5000 { // long keys use up the rest of the stream's budget
		last = c.watch(client.WatchOptions{Key: make([]byte, client.KeyBytesMax), From: next})
	}
	c.must(wantErrorType[*client.InvalidError](errorOf(last.Next()), "too many"))
	c.must(c.cl.Close())
	c.awaitTotal("watches", 0)
	c.checkHeap(before, 8<<20)
}

// moreEventsThanAStreamHolds has one put cause 100 MiB of responses. The node drops some, and their watches resume.
func moreEventsThanAStreamHolds(c *watchTest) {
	var all []*client.Watcher
	for range 100 {
		all = append(all, c.watch(client.WatchOptions{Start: []byte("l"), End: []byte("m")}))
	}
	c.awaitTotal("watches", 100)
	large, small := c.put("large", strings.Repeat("x", 1<<20)), c.put("little", "")
	for _, w := range all {
		c.expect(w, large, small)
	}
}

// watchWithoutReading gives credit for 2 GiB of events on a stream, and reads nothing.
func (s *server) watchWithoutReading(c *watchTest) {
	const watches = 1000
	target, err := s.shard2Leader()
	c.must(err)
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	r, err := api.OpenOperations(ctx, s.conn)
	c.must(err)
	c.must(r.Send(shard.AppendClientHandshake(nil, s.handshake()), nil))
	before, frame := c.liveHeap(), shard.BeginRequests(nil)
	command := shard.AppendCommand(nil, &shard.Command{Kind: shard.KindWatch, Start: shard.UserKey([]byte("u")), End: shard.UserKey([]byte("v")),
		Revision: c.put("now", "").revision, Bytes: shard.WatchCreditMax})
	for id := range uint64(watches) {
		frame = shard.AppendRequest(frame, &shard.Request{ID: id + 1, Target: target, Command: command})
	}
	c.must(r.Send(frame, nil))
	c.awaitTotal("watches", watches)
	other := c.watch(client.WatchOptions{})
	for range 40 {
		c.expect(other, c.put("unread", strings.Repeat("x", 16<<10)))
	}
	c.checkHeap(before, 96<<20) // a stream may have 64 MiB of unread responses, in buffers that are not full
	cancel()
	c.awaitTotal("watches", 2) // other, in both shards
	c.checkHeap(before, 8<<20)
}
