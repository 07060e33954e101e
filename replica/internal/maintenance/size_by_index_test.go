package maintenance

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/shard"
)

func TestIndexSuggestsASeparator(t *testing.T) {
	// The first segment of the upper half is "m-secret". The one before it has 1/20 or 1/4 of the bytes.
	for bytesBefore, want := range map[uint64]string{1000: "\x02m", 5000: ""} { //order-free: each has its own store
		r := newTestStore(t, longRetention).addShard(7, "\x02c-secret", "\x02z")
		for i := range 20 {
			start := fmt.Appendf(nil, "\x02%c-secret", 'c'+i)
			r.outline = append(r.outline, usage.Piece{Span: shard.Span{Start: start}, Bytes: 1000})
		}
		for i := range 9 {
			r.outline[i].Bytes = (10_000 - bytesBefore) / 9
		}
		r.outline[9].Bytes = bytesBefore
		r.measureByIndex()
		got := ""
		if m := r.measured.Load(); m != nil {
			got = string(m.splitKey)
		}
		if got != want {
			t.Errorf("after a segment of %d bytes: %q, want %q", bytesBefore, got, want)
		}
	}
}

func TestMeasurementLogsNoKey(t *testing.T) {
	var log strings.Builder
	h := newTestStore(t, longRetention)
	h.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	h.SetSplitSize(64 << 10)
	h.addShard(7, "\x02b", "\x02m").fill(1000, 100, "c-secret")
	h.addShard(8, "\x02m", "\x02z").fill(1, 100<<10, "n-secret")
	h.env.Advance(2 * time.Second)
	if text := log.String(); strings.Count(text, "measured the size") != 2 || strings.Contains(text, "secret") {
		t.Errorf("the log:\n%s", text)
	}
}
