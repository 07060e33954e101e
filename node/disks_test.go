package node

import (
	"testing"
	"time"
)

func TestRetentionUnderPressure(t *testing.T) {
	for _, c := range []struct {
		set      time.Duration
		pressure int
		want     time.Duration
	}{
		{10 * time.Minute, 0, 10 * time.Minute}, {10 * time.Minute, 50, 5 * time.Minute}, {10 * time.Minute, 99, time.Minute}, {10 * time.Minute, 100, time.Minute},
		{5 * time.Second, 0, 5 * time.Second}, {5 * time.Second, 100, 5 * time.Second}, // never longer than what is set
		{30 * 24 * time.Hour, 100, time.Minute}, {30 * 24 * time.Hour, 10, 27 * 24 * time.Hour},
	} {
		if got := retentionUnder(c.set, c.pressure); got != c.want {
			t.Errorf("%v at pressure %d: %v, want %v", c.set, c.pressure, got, c.want)
		}
	}
}

func TestHoldUnderPressure(t *testing.T) {
	for pressure, want := range map[int]time.Duration{0: time.Hour, 50: 30 * time.Minute, diskFull: 0} {
		if got := holdUnder(time.Hour, pressure); got != want {
			t.Errorf("at pressure %d: %v, want %v", pressure, got, want)
		}
	}
}

// TestDiskNews: a node repeats its pressure, and for a while that it has none any more. Otherwise it is silent.
func TestDiskNews(t *testing.T) {
	const rest = int(diskSilence/diskInterval) - 1
	now, before := time.Hour, int32(0)
	d := newDisks(&Node{started: now})
	for _, c := range []struct {
		name     string
		pressure int32
		want     int // messages in 20 looks, which are diskInterval apart
	}{
		{"free after a start", 0, rest},
		{"free from the start", 0, 0},
		{"nearly full", 50, 20},
		{"free again", 0, rest},
		{"free for long", 0, 0},
	} {
		sent := 0
		for range 20 {
			now += diskInterval
			if d.isNews(c.pressure, before, now) {
				d.sentAt = now
				sent++
			}
			before = c.pressure
		}
		if sent != c.want {
			t.Errorf("%s: %d messages, want %d", c.name, sent, c.want)
		}
	}
}

func TestTemporaryFilesLeaveTwiceTheReserve(t *testing.T) {
	const gib = 1 << 30 // the reserve of a large disk is 4
	for bytes, want := range map[uint64]bool{0: true, 11 * gib: true, 13 * gib: false, 21 * gib: false} {
		if got := canSpare(1000*gib, 20*gib, bytes, 95); got != want {
			t.Errorf("%d of 20 GiB: %v", bytes/gib, got)
		}
	}
}
