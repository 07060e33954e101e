package etcdapi

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/shard"
)

func TestWhenANodeAnswersAlone(t *testing.T) {
	for name, c := range map[string]struct {
		silentTicks  int
		takes        time.Duration
		outcome      error
		hasLeader    string
		alone, fails bool
	}{
		"an election":                 {silentTicks: cutOffTicks - 1, takes: time.Minute},
		"another shard is down":       {outcome: shard.ErrUnavailable, fails: true},
		"the majority has returned":   {silentTicks: cutOffTicks, takes: monitorTick},
		"no majority":                 {silentTicks: cutOffTicks, takes: time.Hour, alone: true, fails: true},
		"the caller demands a leader": {silentTicks: cutOffTicks, takes: time.Hour, hasLeader: "true", fails: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := New(nodeConfig(t))
			s.monitor.silentTicks = c.silentTicks
			ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(rpctypes.MetadataRequireLeaderKey, c.hasLeader))
			alone, err := s.askCluster(ctx, func(ctx context.Context) error {
				select {
				case <-ctx.Done():
					return ctx.Err()
				case <-time.After(c.takes):
					return c.outcome
				}
			})
			if alone != c.alone || (err != nil) != c.fails {
				t.Errorf("%s: alone is %t, with %v", name, alone, err)
			}
		})
	}
}
