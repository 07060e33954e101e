package audit

import (
	"testing"
	"time"
)

func TestRoutineCallsAreLimitedForEachAction(t *testing.T) {
	l, now, recorded := newLimiter(), time.Unix(0, 0), map[string]int{}
	for range 12 * 59 { // less than an hour
		now = now.Add(5 * time.Second)
		for _, action := range []string{"UpdateBackup", "ExportPolicy"} {
			if l.allows(&Event{Kind: Routine, Action: action}, now) {
				recorded[action]++
			}
		}
	}
	if recorded["UpdateBackup"] != compactionsBurst || recorded["ExportPolicy"] != compactionsBurst {
		t.Errorf("recorded: %v", recorded)
	}
}
