package output

import (
	"testing"
	"time"
)

func TestTexts(t *testing.T) {
	for n, want := range map[uint64]string{0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 61 << 20: "61.0 MiB", 1932735283: "1.8 GiB", 500 << 30: "500 GiB", 1 << 63: "8.0 EiB", 1<<20 - 1: "1.0 MiB"} {
		if got := BytesText(n); got != want {
			t.Errorf("%d bytes are %q, want %q", n, got, want)
		}
	}
	for d, want := range map[time.Duration]string{10 * time.Second: "10s", time.Minute: "1m", 90 * time.Second: "1m30s", time.Hour: "1h"} {
		if got := DurationText(d); got != want {
			t.Errorf("%v is written %q, want %q", d, got, want)
		}
	}
}
