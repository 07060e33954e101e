package rpc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/shard"
)

func TestRefusalsOfAFloodAreDelayed(t *testing.T) {
	for name, test := range map[string]struct {
		flooded  bool
		others   int64 // refusals that are being delayed
		deadline time.Duration
		want     time.Duration
	}{
		"no flood":         {false, 0, time.Hour, 0},
		"one caller":       {true, 0, time.Hour, delayMin},
		"500 callers":      {true, 499, time.Hour, 500 * time.Millisecond},
		"the most callers": {true, delayedMax - 1, time.Hour, delayMax},
		"one more":         {true, delayedMax, time.Hour, 0},
		"a short deadline": {true, 0, 50 * time.Millisecond, 25 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), test.deadline)
			defer cancel()
			s, budget := NewServer(Config{}), admission.NewBudget(1<<20)
			s.delayed.Store(test.others)
			c := &Call{Context: ctx, Memory: budget.Connection(ctx).NewReservation()}
			if err := c.Memory.Reserve(unaryCallBytes); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			s.delayRefusal(c, &ratelimit.Refusal{RateLimitError: shard.RateLimitError{Prefix: "a/", Rate: 10}, Flooded: test.flooded})
			held, _ := budget.Usage()
			if took := time.Since(began); took != test.want || took > 0 && held > 0 || s.delayed.Load() != test.others {
				t.Errorf("%s: delayed by %v, want %v; %d bytes are held, and %d refusals", name, took, test.want, held, s.delayed.Load())
			}
		})
	}
}
