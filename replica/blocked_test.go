package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Each change of the shard's parts lets the waiters look again. Their time goes on.
func TestWaitersTimeOutWhileOtherPartsComeAndGo(t *testing.T) {
	h := withLocalShards(newTestStore(t))
	_, g := h.addShard(7, "\x02b", "\x02m")
	h.do(g, prepare(1, "\x02x", batchOf("\x02c"))) // its deciding shard does not answer
	h.env.Advance(time.Second)
	early := h.send(target(7), put("\x02c", "early"))
	h.env.Advance(time.Second)
	waiters := []*answer{h.send(target(7), put("\x02c", "next")), h.send(target(7), get("\x02c"))}
	g.confirm(nil)
	h.env.Drain()
	for i := range uint64(blockedMax / time.Second) {
		for _, a := range waiters {
			a.pending(t)
		}
		h.do(g, prepare(2+i, "\x02x", batchOf("\x02d"+string(rune('0'+i)))))
		h.env.Drain()
		h.env.Advance(time.Second)
	}
	for _, a := range append(waiters, early) {
		if err := a.response(t).Err; !errors.Is(err, shard.ErrBusy) {
			t.Errorf("after %v: %v", blockedMax, err)
		}
	}
}
