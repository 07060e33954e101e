package rollcall

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestVoucherConfirmsOnlyItsOwnPromise(t *testing.T) {
	promise := Promise{Node: 2, Epoch: 7}
	for v, want := range map[shard.Voucher]bool{
		{Node: 2, Epoch: 7}: true, {Node: 2, Epoch: 6}: false, {Node: 2, Epoch: 8}: false, {Node: 3, Epoch: 7}: false,
	} {
		if got := promise.IsVouchedBy(v); got != want {
			t.Errorf("%+v confirms %+v: %v, want %v", v, promise, got, want)
		}
	}
}
