package rollcall

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// Right after the node has read its epoch, that epoch ends and a successor of the peer's leader allocates revisions. A
// message that named one of these with the old epoch would let the deposed leader serve reads at it.
func TestRevisionIsReadBeforeTheEpoch(t *testing.T) {
	const peer, before, after = 2, 900, 950
	for name, send := range map[string]func(*harness){
		"answer":  func(h *harness) { h.Receive(peer, Message{Kind: KindCall, Incarnation: 3, Number: 41}) },
		"voucher": func(h *harness) { h.Vouch(peer) },
		"call":    func(h *harness) { h.claim(group(peer), 0) },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarness()
			h.newest, h.granted = before, firstEpoch
			h.cfg.Granted = func(shard.NodeID) uint64 {
				epoch := h.granted
				h.newest, h.granted = after, 0
				return epoch
			}
			send(h)
			if m := h.take(t, peer)[0]; m.Epoch != firstEpoch || m.Revision != before {
				t.Errorf("sent revision %d with epoch %d", m.Revision, m.Epoch)
			}
		})
	}
}
