package rollcall

import "testing"

func TestVoucherConfirmsOnlyItsOwnPromise(t *testing.T) {
	promise := Promise{Node: 2, Epoch: 7}
	for v, want := range map[Voucher]bool{{2, 7}: true, {2, 6}: false, {2, 8}: false, {3, 7}: false} {
		if got := v.Confirms(promise); got != want {
			t.Errorf("%+v confirms %+v: %v, want %v", v, promise, got, want)
		}
	}
}
