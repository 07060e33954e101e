package server

import (
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/server/etcdapi"
)

// newEtcdAPI returns the services of etcd's API for this node.
func (s *server) newEtcdAPI(cluster *clusterService) *etcdapi.Server {
	return etcdapi.New(etcdapi.Config{
		Client:     client.FromRouter(s.node.Router()),
		Cluster:    s.identity.Cluster,
		Node:       s.identity.Node,
		Member:     etcdMember{s},
		MetaLeader: s.node.MetaLeader,
		Stopping:   s.signals.ending,

		MemoryBytes: s.cfg.MemoryBytes,
		OnMemory:    s.cfg.OnCallMemory,
		Admit:       s.security.gate().admit,
	})
}
