package cli

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

// A phase that goes on after an interruption has the rate of this run alone.
func TestMeterLeavesEarlierWorkOutOfTheRate(t *testing.T) {
	var stderr bytes.Buffer
	cc := New(Build{}, nil, nil, &stderr, func(string) (string, bool) { return "", false })
	cc.IsTerminal = func(any) bool { return true }
	m := cc.StartMeter("listing")
	m.Stop()
	m.ShowBytes("writing keys", 1<<40+1, 2<<40, 1<<40)
	time.Sleep(time.Millisecond)
	m.progress.Show(m.last)
	if text := stderr.String(); !strings.Contains(text, " B/s, about ") || !strings.Contains(text, "50%") {
		t.Errorf("one byte of progress is shown as %q", text)
	}
}
