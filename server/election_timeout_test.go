package server

import (
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestLongElectionTimeoutRaisesTheTTL(t *testing.T) {
	conn := startServerWith(t, 1, func(c *Config) { c.Raft.ElectionTimeout = 5 * time.Second })
	for _, c := range []struct{ id, ttl, want int64 }{{0, 3, 10}, {7, 3, 10}, {8, 15, 15}} {
		grant := &etcdpb.LeaseGrantRequest{ID: c.id, TTL: c.ttl}
		if got := succeed(etcdpb.NewLeaseClient(conn).LeaseGrant(t.Context(), grant)).TTL; got != c.want {
			t.Errorf("%+v: the TTL is %d", c, got)
		}
	}
}
