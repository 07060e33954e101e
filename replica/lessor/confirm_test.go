package lessor

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// holdConfirmations makes the lessor ask an oracle, whose answers the test gives.
func (w *world) holdConfirmations() (held *[]func(shard.Revision, error)) {
	held = new([]func(shard.Revision, error))
	w.Lessor.cfg.Newest = func(done func(shard.Revision, error)) { *held = append(*held, done) }
	return held
}

func TestCommandsBeginInOrderWhileConfirmationsOverlap(t *testing.T) {
	w := newWorld(0)
	w.grant(1, time.Minute)
	held := w.holdConfirmations()
	before, revoke, after := w.ask(shard.KindTimeToLive, 1), w.ask(shard.KindRevoke, 1), w.ask(shard.KindTimeToLive, 2)
	if len(*held) != 3 {
		t.Fatalf("%d confirmations are under way", len(*held))
	}
	(*held)[1](50, nil)
	w.Advance(time.Second)
	if before.err != nil || before.Newest != 50 || revoke.err != nil || after.err != errPending {
		t.Errorf("before: %+v; the revoke: %+v; after: %+v", before, revoke, after)
	}
	(*held)[0](40, nil)
	(*held)[2](0, errNotLeader)
	if w.Advance(0); before.Newest != 50 || after.err != errNotLeader {
		t.Errorf("before: %+v; after: %+v", before, after)
	}
}

func TestConfirmationsAreBounded(t *testing.T) {
	w := newWorld(0)
	w.grant(1, time.Minute)
	held := w.holdConfirmations()
	var last *answer
	for range 3 * confirmationsMax {
		last = w.ask(shard.KindTimeToLive, 1)
	}
	(*held)[0](2, nil)
	if w.Advance(0); len(*held) != confirmationsMax+1 {
		t.Fatalf("%d confirmations", len(*held))
	}
	(*held)[confirmationsMax](2, nil)
	if w.Advance(0); last.err != nil {
		t.Error(last.err)
	}
}
