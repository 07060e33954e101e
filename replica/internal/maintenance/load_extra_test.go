package maintenance

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Each case has 300 scans per second in the first tenth of the shard, beside 1,000 gets of its last key.
func TestLargeReadsCountByTheirRows(t *testing.T) {
	key := func(i int) []byte { return fmt.Appendf(nil, "\x02b%05d", i) }
	page := shard.Result{Rows: make([]shard.Row, 320)}
	for name, c := range map[string]struct {
		res                 shard.Result
		walked              uint64
		anyReplica, inOrder bool
		pause               int // seconds of every ten
		extra               float64
		split               bool
	}{
		"scans":            {res: page, extra: 6000, split: true},
		"batches":          {res: shard.Result{Results: []shard.Result{page}}, extra: 6000, split: true},
		"large values":     {res: shard.Result{Value: make([]byte, 320<<10)}, extra: 6000, split: true},
		"counts":           {walked: 320, extra: 6000, split: true},
		"short scans":      {res: shard.Result{Rows: page.Rows[:rowsPerExtraRead-1]}},
		"below the limit":  {res: shard.Result{Rows: page.Rows[:64]}, extra: 1200},
		"any replica":      {res: page, anyReplica: true},
		"occasional lists": {res: page, pause: 6},
		"backup":           {res: page, inOrder: true, extra: 6000},
	} {
		h := newTestStore(t, longRetention)
		h.SetSplitLoad(2600)
		r := h.addShard(7, "\x02b", "\x02m")
		for second := range 20 {
			for i := 0; i < 300 && second%10 >= c.pause; i++ {
				at := i
				if c.inOrder {
					at += 300 * second
				}
				scan := &shard.Command{Kind: shard.KindScan, Start: key(at), End: key(at + 1), AnyReplica: c.anyReplica}
				r.CountRead(scan, nil)
				r.CountRows(scan, &c.res, c.walked)
			}
			r.serveGets(time.Second, 1000, func(int) string { return "\x02l" })
		}
		l, at := r.Load(), string(r.SplitSuggestion(true).Key)
		if l.ExtraReads != c.extra || (at != "") != c.split || (c.split && (at < "\x02b00150" || at > "\x02b00200")) {
			t.Errorf("%s: %.0f extra reads, split at %q", name, l.ExtraReads, at)
		}
		if l.Reads > 1300 || len(l.HotKeys) != 1 || l.HotKeys[0].PerSecond < 900 || l.HotKeys[0].PerSecond > 1100 {
			t.Errorf("%s: the published load is %+v", name, l)
		}
	}
}
