package prod

import (
	"sync"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
)

func TestUpperBoundIsJustAboveNow(t *testing.T) {
	e := New()
	defer e.Close()
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for end := e.Now() + 2*readingAgeMax; ; {
				before, bound, after := e.Now(), e.UpperBound(), e.Now()
				if bound < before || bound > after+env.UpperBoundSlack {
					t.Errorf("%v between %v and %v", bound, before, after)
					return
				} else if after > end {
					return
				}
			}
		})
	}
	all.Wait()
}

func TestEitherClockOutdatesAReading(t *testing.T) {
	for name, ages := range map[string][2]time.Duration{
		"a suspend": {0, time.Hour}, "a wall clock that is set back": {0, -time.Hour}, "a wall clock that stands still": {time.Second, 0},
		"a short suspend": {readingAgeMax / 2, readingAgeMax/2 + env.UpperBoundSlack}, "a long time": {time.Second, time.Second},
	} {
		if isRecent(ages[0], ages[1]) {
			t.Errorf("the reading is used after %s", name)
		}
	}
}
