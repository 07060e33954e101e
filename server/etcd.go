package server

import (
	"context"
	"sync"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/server/etcdapi"
)

// newEtcdAPI returns the services of etcd's API for this node.
func (s *server) newEtcdAPI(cluster *clusterService) *etcdapi.Server {
	return etcdapi.New(etcdapi.Config{
		Client:     client.FromRouter(s.node.Router()),
		BulkClient: sync.OnceValue(s.openBulkClient),
		Cluster:    s.identity.Cluster,
		Node:       s.identity.Node,
		Member:     etcdMember{s},
		Gate:       s.engine.Gate(),
		MetaLeader: s.node.MetaLeader,
		Stopping:   s.signals.ending,

		RequestedCompaction: func(ctx context.Context) (client.Revision, error) {
			cutoffs, err := await(ctx, s.node.ReadCutoffs)
			return cutoffs.Requested, err
		},

		MemoryBytes: s.cfg.MemoryBytes,
		BytesMax:    s.cfg.CallBytesMax,
		OnMemory:    s.cfg.OnCallMemory,
		Admit:       s.security.gate().admit,
	})
}

// openBulkClient starts the router of etcdapi.Config.BulkClient. Most nodes never need it.
func (s *server) openBulkClient() *client.Client {
	s.bulkRouter = router.New(router.Config{Env: s.env, Dialer: s.dialer, Endpoints: []string{s.advertise}, Cluster: s.identity.Cluster, Logger: s.log, DirectOnly: true})
	return client.FromRouter(s.bulkRouter)
}
