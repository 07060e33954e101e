package disk

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A process that is paused during a sync finds it very old when it goes on.
func TestPauseIsNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &StallDetector{Fail: func(err error) { t.Error(err) }}
		began := time.Now()
		for _, gap := range []time.Duration{2 * time.Second, time.Hour, time.Millisecond, time.Minute} {
			time.Sleep(gap)
			d.report(vfs.DiskSlowInfo{Path: WALName(1), OpType: vfs.OpTypeSyncData, Duration: time.Since(began)})
			if stall := d.Longest(); stall != 0 {
				t.Errorf("a stall of %v after %v", stall, gap)
			}
		}
	})
}
