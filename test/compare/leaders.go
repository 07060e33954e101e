package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// findLeader returns the index of the node that leads etcd or the meta shard.
func (r *runningStore) findLeader(ctx context.Context) (leader int, err error) {
	err = r.cluster.waitUntil(ctx, readyTimeout, func(ctx context.Context) bool {
		for leader = range r.nodeClients {
			if leads(ctx, r.nodeClients[leader]) {
				return true
			}
		}
		return false
	})
	if err != nil {
		return 0, fmt.Errorf("looking for the leader: %w", err)
	}
	return leader, nil
}

// leadFromFirstNode moves all leaders to the first node. The store may move them again.
func (r *runningStore) leadFromFirstNode(ctx context.Context) error {
	first, err := r.nodeClients[0].Status(ctx, r.cluster.Nodes[0].Address)
	if err != nil {
		return err
	}
	err = r.retry(ctx, func(ctx context.Context) error {
		leader, err := r.findLeader(ctx)
		if err != nil || leader == 0 {
			return err
		}
		return errorOf(r.nodeClients[leader].MoveLeader(ctx, first.Header.MemberId))
	})
	if err != nil || r.system.name == etcdSystem {
		return err
	}
	return r.transferLeader(ctx, "/", r.cluster.Nodes[0])
}

// transferLeader makes a node of Kiloraft lead the shard of a key.
func (r *runningStore) transferLeader(ctx context.Context, key string, target *node) error {
	id, err := r.nodeID(ctx, target)
	if err != nil {
		return err
	}
	args := []string{"shard", "transfer-leader", "--key", key, "--to", fmt.Sprint(id)}
	return r.retry(ctx, func(ctx context.Context) error { return r.cluster.Command(ctx, nil, args...) })
}

// nodeID returns the ID of a node of Kiloraft.
func (r *runningStore) nodeID(ctx context.Context, target *node) (uint64, error) {
	var s status
	if err := r.cluster.Command(ctx, &s, "status"); err != nil {
		return 0, err
	}
	i := slices.IndexFunc(s.Members, func(m localcluster.Member) bool { return m.Address == target.Advertise })
	if i < 0 {
		return 0, fmt.Errorf("no member has the address %s", target.Advertise)
	}
	return s.Members[i].ID, nil
}

// retry repeats a transfer of leadership, which can time out while syncs are slow.
func (r *runningStore) retry(ctx context.Context, transfer func(context.Context) error) error {
	var last error
	err := r.cluster.waitUntil(ctx, readyTimeout, func(ctx context.Context) bool {
		last = transfer(ctx)
		return last == nil
	})
	return errors.Join(err, last)
}

// gatherLeaders makes the first node lead etcd, or the meta shard and all other shards.
func (r *runningStore) gatherLeaders(ctx context.Context) error {
	if err := r.leadFromFirstNode(ctx); err != nil || r.system.name == etcdSystem {
		return err
	}
	first, err := r.nodeID(ctx, r.cluster.Nodes[0])
	if err != nil {
		return err
	}
	return r.retry(ctx, func(ctx context.Context) error {
		var shards []localcluster.Shard
		err := r.cluster.Command(ctx, &shards, "shard", "list")
		for _, s := range shards {
			if !s.HasVoters(r.cluster.size) {
				return fmt.Errorf("the shard %d has the replicas %v", s.ID, s.Replicas)
			}
			if s.Leader != first {
				args := []string{"shard", "transfer-leader", fmt.Sprint(s.ID), "--to", fmt.Sprint(first)}
				err = errors.Join(err, r.cluster.Command(ctx, nil, args...))
			}
		}
		return err
	})
}
