package etcdapi

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/internal/ratelimit"
	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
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
			s := &Server{budget: admission.NewBudget(1 << 20)}
			s.delayed.Store(test.others)
			c := &call{Context: ctx, method: &method{}, memory: s.budget.Connection(ctx).NewReservation()}
			if err := c.memory.Reserve(unaryCallBytes); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			err := s.finishRefusal(c, &ratelimit.Refusal{RateLimitError: shard.RateLimitError{Prefix: "a/", Rate: 10}, Flooded: test.flooded})
			held, _ := s.budget.Usage()
			if took := time.Since(began); took != test.want || took > 0 && held > 0 || s.delayed.Load() != test.others {
				t.Errorf("%s: delayed by %v, want %v; %d bytes are held, and %d refusals", name, took, test.want, held, s.delayed.Load())
			}
			named := status.Convert(err).Details()[0].(*errdetails.QuotaFailure).Violations[0]
			if rpctypes.Error(err) != rpctypes.ErrTooManyRequests || !strings.Contains(named.Description, `prefix "a/" is limited to 10 per second`) {
				t.Errorf("%s: %v with %v", name, err, named)
			}
		})
	}
}
