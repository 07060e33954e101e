package server

import (
	"context"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcdapi"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/rpc/listener"
	"github.com/kiloraft/kiloraft/shard"
)

// etcdMember implements etcdapi.Member.
type etcdMember struct{ *server }

func (m etcdMember) URLs(ctx context.Context, linearizable bool) (map[shard.NodeID]etcdapi.MemberURLs, error) {
	members, err := m.clusterURLs(ctx, linearizable)
	if err != nil || !m.etcdPort.has(listener.ConnectionOf(ctx)) {
		return members, err
	}
	_, err = await.Result(ctx, func(done func(struct{}, error)) {
		if linearizable {
			m.node.ReadEtcdURLs(func(err error) { done(struct{}{}, err) })
		} else {
			m.node.RefreshEtcdURLs(func() { done(struct{}{}, nil) })
		}
	})
	if err != nil {
		return nil, err
	}
	urls := m.node.EtcdURLs()
	for id, member := range members {
		members[id] = etcdapi.MemberURLs{Peer: member.Peer, Clients: urls[id]}
	}
	return members, nil
}

// clusterURLs returns the members as callers of the cluster port see them.
func (m etcdMember) clusterURLs(ctx context.Context, linearizable bool) (map[shard.NodeID]etcdapi.MemberURLs, error) {
	nodes := m.node.Addresses()
	if linearizable {
		records, err := await.Result(ctx, m.node.Catalog().ListNodes)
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
	members := make(map[shard.NodeID]etcdapi.MemberURLs, len(nodes))
	for id, address := range nodes {
		members[id] = etcdapi.MemberURLs{Peer: scheme + address, Clients: []string{scheme + address}}
	}
	return members, nil
}

func (m etcdMember) ReadStale(ctx context.Context, key []byte) (client.KeyValue, client.Revision, error) {
	type answer struct {
		row shard.Row
		at  shard.Revision
	}
	a, err := await.Result(ctx, func(done func(answer, error)) {
		m.node.Store().ReadStale(shard.UserKey(key), func(row shard.Row, at shard.Revision, err error) { done(answer{row, at}, err) })
	})
	a.row.Key = key
	return client.KeyValue(a.row), a.at, err
}

func (m etcdMember) StoreBytes() int64 { return m.engine.Stats().DiskBytes }

func (m etcdMember) StoreDir() string { return m.cfg.Store }

func (m etcdMember) CanSpareDisk(bytes uint64) bool { return m.node.CanSpareDisk(bytes) }

func (m etcdMember) ClusterSize(ctx context.Context) (keys, bytes uint64, err error) {
	list, err := m.admin.Load().ListShards(ctx, &pb.ListShardsRequest{})
	for _, s := range list.GetShards() {
		if shard.ID(s.GetDescriptor_().GetId()) != shard.MetaID {
			keys, bytes = keys+s.Keys, bytes+s.Bytes
		}
	}
	return keys, bytes, err
}

func (m etcdMember) Retention() time.Duration {
	return min(m.node.Store().Retention(), replica.CompactionGrace)
}
