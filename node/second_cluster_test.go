package node

import (
	"errors"
	"log/slog"
	"testing"

	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/internal/storetest"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/shard"
)

// A member keeps the flags with which it has founded its cluster alone, also after others have joined.
func TestCallDoesNotEndAClusterThatHasGrown(t *testing.T) {
	founder := catalog.Member{ID: 1, PeerURLs: []string{"https://a.invalid:2380"}}
	joined := catalog.Member{ID: 2, PeerURLs: []string{"https://b.invalid:2380"}}
	for name, c := range map[string]struct {
		roster catalog.Roster
		want   error
	}{
		"alone": {catalog.Roster{founder}, ErrSecondCluster},
		"grown": {catalog.Roster{founder, joined}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var stopped error
			engine, _ := storetest.Open(t)
			loop := envtest.New(1)
			n := &Node{queue: loop, log: slog.New(slog.DiscardHandler),
				cfg: Config{Engine: engine, Advertise: "a.invalid:2380", Stop: func(why error) { stopped = why }}}
			n.cfg.Identity.Cluster = shard.ClusterID{1}
			m := &Members{node: n, cfg: &etcdmember.Config{Name: "a", Remote: true,
				InitialCluster: []etcdmember.Peer{{Name: "a"}}}}
			m.roster.Store(&c.roster)

			call := join.MemberCall{Cluster: shard.ClusterID{2}, Address: "c.invalid:2380", Majority: true, Certified: true}
			call.Callee.Address, call.Callee.Name = n.cfg.Advertise, "a"
			m.Called(call)
			loop.Drain()
			if !errors.Is(stopped, c.want) {
				t.Errorf("the node stops with %v, want %v", stopped, c.want)
			}
		})
	}
}
