package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestShareWindow(t *testing.T) {
	for _, c := range []struct{ shares, failing, sent int }{{1, -1, 1}, {3, 0, 3}, {1000, -1, 1000}, {1000, 10, sharesInFlightMax + 10}, {1000, 999, 1000}} {
		var w shareWindow
		sent := w.open(c.shares)
		for i := 0; i < sent; i++ {
			var err error
			if i == c.failing {
				err = shard.ErrConflict
			}
			next, last := w.answered(err)
			if next == sent {
				sent++
			}
			if next >= 0 && next != sent-1 || last != (i == c.sent-1) || sent-i-1 > sharesInFlightMax {
				t.Fatalf("%+v: after answer %d and %d shares: %d, %v", c, i, sent, next, last)
			}
		}
		if sent != c.sent {
			t.Errorf("%+v: %d shares were sent", c, sent)
		}
	}
}
