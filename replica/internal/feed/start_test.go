package feed

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// confirm subscribes with shard.WatchConfirmsStart, and returns the number of responses so far.
func (h *harness) confirm(span shard.Span, after shard.Revision) (responses *int, c *client) {
	h.lastID++
	responses, c = new(0), &client{h: h, id: h.lastID, credit: 1 << 20, closed: after}
	c.command = shard.Command{Start: span.Start, End: span.End, Revision: after, Watch: shard.WatchConfirmsStart,
		Bytes: uint64(c.credit)}
	c.err = h.stream.Subscribe(c.id, &c.command, 0, h, func(p shard.Response) {
		if *responses++; p.Err == nil && h.closed < after {
			h.t.Errorf("the start %d is confirmed, and the shard is closed up to %d", after, h.closed)
		}
		c.receive(p)
	})
	return responses, c
}

func TestFirstResponseConfirmsTheStart(t *testing.T) {
	h := newHarness(t, 0)
	h.put(0)
	for range 2 { // with a new feed, and with one that runs
		h.newest += 5
		responses, c := h.confirm(shard.UserSpan(), h.newest)
		h.hub.Tick()
		h.run()
		if *responses != 1 || c.err != nil {
			t.Fatalf("%d responses: %v", *responses, c.err)
		}
		if h.put(1); c.events != 1 {
			t.Errorf("%d events", c.events)
		}
	}
	_, future := h.confirm(shard.UserSpan(), h.newest+1)
	if h.run(); future.err != shard.ErrFutureRevision {
		t.Errorf("a start in the future: %v", future.err)
	}
}

func TestStartIsConfirmedWithoutTheDisk(t *testing.T) {
	h := newHarness(t, 0)
	h.put(0)
	h.put(1)
	responses, c := h.confirm(shard.UserSpan(), 1)
	for h.queue.Step() || h.leader.Step() {
	}
	if *responses != 1 || h.reads != 0 {
		t.Errorf("%d responses after %d reads", *responses, h.reads)
	}
	if h.run(); c.events != 1 {
		t.Errorf("%d events", c.events)
	}
}

func TestStartAboveALargeDeleteWaitsForItsSweep(t *testing.T) {
	h := newHarness(t, 0)
	h.put(0, 1, 2)
	d := h.prepareDelete(shard.Span{Start: key(0), End: key(3)})
	d.decide()
	before, _ := h.confirm(shard.UserSpan(), d.revision-1)
	across, _ := h.confirm(shard.UserSpan(), d.revision)
	unrelated, _ := h.confirm(shard.Span{Start: key(3), End: key(4)}, d.revision)
	for h.run(); d.step(); h.run() {
		if *before == 0 || *across != 0 || *unrelated == 0 {
			t.Fatalf("responses during the sweep: %d, %d and %d", *before, *across, *unrelated)
		}
	}
	if h.run(); *across != 1 {
		t.Errorf("%d responses after the sweep", *across)
	}
}

func TestFeedThatEndsConfirmsNoOpenStart(t *testing.T) {
	h := newHarness(t, 0)
	h.put(0)
	h.subscribe(shard.UserSpan(), 1, 0, 1<<20)
	h.run()
	h.newest += 5
	responses, c := h.confirm(shard.UserSpan(), h.newest)
	h.queue.Step()
	h.feed.End(shard.ErrBusy)
	h.queue.Step()
	if *responses != 1 || c.err != shard.ErrBusy {
		t.Errorf("%d responses: %v", *responses, c.err)
	}
}

func TestNewFeedAsksOnlyForWhatItsFirstUpdateLeavesOpen(t *testing.T) {
	h := newHarness(t, 0)
	h.put(0)
	responses, _ := h.confirm(shard.UserSpan(), h.closed)
	if h.run(); *responses != 1 || h.questions != 0 {
		t.Errorf("%d responses after %d questions", *responses, h.questions)
	}

	h = newHarness(t, 0)
	h.last, h.newest = 1, 1
	responses, _ = h.confirm(shard.UserSpan(), 1)
	if h.run(); *responses != 1 || h.questions != 1 {
		t.Errorf("a shard that was never closed: %d responses after %d questions", *responses, h.questions)
	}
}
