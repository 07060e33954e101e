package router_test

import (
	"testing"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// A voucher that was made before a write began would confirm an oracle that has been replaced in between.
func TestEachWriteHasAVoucherThatIsYoungerThanItself(t *testing.T) {
	var epoch uint64
	w := newWarmHarness(t, 1, func(cfg *router.Config) {
		cfg.Voucher = func(target shard.NodeID) shard.Voucher { return shard.Voucher{Node: target + 10, Epoch: epoch} }
	})
	var got, want shard.Voucher
	w.cluster.Answer = func(node shard.NodeID, q *shard.Request, _ *shard.Command) (shard.Response, bool) {
		got = shard.Voucher{Node: q.VoucherNode, Epoch: q.VoucherEpoch}
		want = shard.Voucher{Node: node + 10, Epoch: epoch}
		return shard.Response{}, false
	}
	for epoch = 1; epoch <= 3; epoch++ {
		if w.do(put("k", "v"), 0).wait(); got != want {
			t.Errorf("a put has the voucher %+v, want %+v", got, want)
		}
		if w.do(get("k"), 0).wait(); got != (shard.Voucher{}) {
			t.Errorf("a get has the voucher %+v", got)
		}
	}
}
