package restore

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestDistanceNeedsClocksThatAgree(t *testing.T) {
	asked := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	answered, goal := asked.Add(10*time.Second), asked.Add(-time.Minute)
	if err := compareDistance(goal, asked, answered, asked.Add(time.Second)); err != nil {
		t.Errorf("a slow answer: %v", err)
	}
	for skew, want := range map[time.Duration]string{time.Hour: "T12:59:00Z", -time.Hour: "T10:59:00Z"} {
		err := compareDistance(goal, asked, answered, answered.Add(skew))
		if !errors.Is(err, ErrDistance) || !strings.Contains(err.Error(), want) {
			t.Errorf("with a skew of %v: %v", skew, err)
		}
	}
}
