package retry

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestPausesDoubleAndNeverOverflow(t *testing.T) {
	b, want := Backoff{Min: 3 * time.Millisecond, Max: time.Hour}, 3*time.Millisecond
	for n := range 200 {
		if got := b.Pause(n); got != want {
			t.Fatalf("pause %d is %v, want %v", n, got, want)
		}
		want = min(2*want, b.Max)
	}
}

func TestDo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, failure, late := Backoff{Min: time.Second, Max: 3 * time.Second}, errors.New("failure"), errors.New("late")
		began, seconds := time.Now(), []float64{}
		err := Do(t.Context(), b, func() (bool, error) {
			seconds = append(seconds, time.Since(began).Seconds())
			return len(seconds) < 5, failure
		})
		if err != failure || !slices.Equal(seconds, []float64{0, 1, 3, 6, 9}) {
			t.Errorf("attempts after %v s end with %v", seconds, err)
		}
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Minute, late)
		defer cancel()
		if err := Do(ctx, b, func() (bool, error) { return true, failure }); err != late {
			t.Errorf("the end of the context gives %v", err)
		}
	})
}
