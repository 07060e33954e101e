package admin

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestDrainWaitsForANewLeaderToHearItsFollowers(t *testing.T) {
	for _, c := range []struct {
		name        string
		heardAfter  time.Duration // the leader on node 1 hears node 3
		unreachable []uint64
		takes       time.Duration
		says        string // "": it is allowed
	}{
		{"a new leader", 300 * time.Millisecond, nil, 300 * time.Millisecond, ""},
		{"a broken link", time.Hour, nil, unheardWait,
			"shard 2 would lose quorum, because shard leaders cannot reach node 3"},
		{"a dead node", time.Hour, []uint64{3}, 0, "shard 2 would lose quorum, because node 3 is unreachable"},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			v, err := settledView(t.Context(), unheardWait, func() (*clusterView, error) {
				v := newView(4, nil, c.unreachable, 1, 2, 3)
				v.reports[1].Replicas[0].Progress[2].Active = time.Since(began) >= c.heardAfter
				return v, nil
			}, func(v *clusterView) bool { return v.dependsOnUnheard(2) })
			if err == nil {
				err = v.checkDrain(2)
			}
			if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) || time.Since(began) != c.takes {
				t.Errorf("%s: %v after %v", c.name, err, time.Since(began))
			}
		})
	}
}

func TestStatusWaitsForATransferOfLeadership(t *testing.T) {
	for _, c := range []struct {
		name                string
		leadsAfter, timeout time.Duration
		unreachable         []uint64
		takes               time.Duration
		leaderless          bool
	}{
		{"a transfer", 100 * time.Millisecond, time.Minute, nil, 100 * time.Millisecond, false},
		{"no election", time.Hour, time.Minute, nil, leaderlessWait, true},
		{"a caller in a hurry", time.Hour, 200 * time.Millisecond, nil, 100 * time.Millisecond, true},
		{"a dead node", time.Hour, time.Minute, []uint64{3}, 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			began := time.Now()
			v, err := settledView(ctx, leaderlessWait, func() (*clusterView, error) {
				v := newView(3, nil, c.unreachable, 1, 2, 3)
				v.reports[1].Replicas[0].Leading = time.Since(began) >= c.leadsAfter
				return v, nil
			}, (*clusterView).lacksOnlyLeaders)
			if err != nil || (v.shards()[0].LeaderNode == 0) != c.leaderless || time.Since(began) != c.takes {
				t.Errorf("%s: %v, %v after %v", c.name, v.shards(), err, time.Since(began))
			}
		})
	}
}
