package probe

import (
	"errors"
	"testing"
	"time"
)

func TestOnePrefixWithoutServiceShows(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(int64(second), 0) }
	r := newRecord(2)
	for second := range 30 {
		for _, s := range r.all {
			var err error
			switch {
			case s == series{Put, 1} && second >= 15, // to the end
				s == series{Event, 0} && second > 12 && second < 16,
				s.call == List && second < 12, // since before the beginning
				s.call == Revoke && second > 20:
				err = errors.New("refused")
			}
			r.note(s, at(second-1), at(second), err)
		}
	}
	want := [Calls]time.Duration{Put: 6 * time.Second, List: 2 * time.Second, Event: 4 * time.Second,
		Revoke: time.Second, Expiry: time.Second}
	if got := r.Outages(at(10), at(20)); got != want {
		t.Errorf("outages %v, want %v", got, want)
	}
	if err := r.Missing(at(12)); err != nil {
		t.Error(err)
	}
	// The put that ended in second 14 had begun before.
	if err := r.Missing(at(13)); err == nil || err.Error() != "no put of prefix 1 (refused)" {
		t.Error(err)
	}
}
