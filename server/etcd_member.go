package server

import (
	"context"

	"github.com/kiloraft/kiloraft/shard"
)

// etcdMember implements etcdapi.Member.
type etcdMember struct{ *server }

func (m etcdMember) URLs(ctx context.Context, linearizable bool) (map[shard.NodeID]string, error) {
	nodes := m.node.Addresses()
	if linearizable {
		records, err := await(ctx, m.node.Catalog().ListNodes)
		if err != nil {
			return nil, err
		}
		clear(nodes)
		for _, n := range records {
			if n.State != shard.Removed {
				nodes[n.ID] = n.Address
			}
		}
	}
	nodes[m.identity.Node] = m.advertise // its record may not be written yet
	scheme := "https://"
	if m.cfg.Insecure {
		scheme = "http://"
	}
	for id, address := range nodes {
		nodes[id] = scheme + address
	}
	return nodes, nil
}

func (m etcdMember) StoreBytes() int64 { return m.engine.Stats().DiskBytes }

func (m etcdMember) StoreDir() string { return m.cfg.Store }

func (m etcdMember) CanSpareDisk(bytes uint64) bool { return m.node.CanSpareDisk(bytes) }
