package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// findLeader returns the index of the node that leads etcd or the meta shard.
func (r *conditionRun) findLeader(ctx context.Context) (leader int, err error) {
	err = r.cluster.waitUntil(ctx, readyTimeout, func(ctx context.Context) bool {
		for leader = range r.clients {
			if leads(ctx, r.clients[leader]) {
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
func (r *conditionRun) leadFromFirstNode(ctx context.Context) error {
	first, err := r.clients[0].Status(ctx, r.cluster.Nodes[0].Address)
	if err != nil {
		return err
	}
	err = r.retry(ctx, func(ctx context.Context) error {
		leader, err := r.findLeader(ctx)
		if err != nil || leader == 0 {
			return err
		}
		return errorOf(r.clients[leader].MoveLeader(ctx, first.Header.MemberId))
	})
	if err != nil || r.system.name == etcdSystem {
		return err
	}
	return r.transferLeader(ctx, "/", r.cluster.Nodes[0])
}

// transferLeader makes a node of Kiloraft lead the shard of a key.
func (r *conditionRun) transferLeader(ctx context.Context, key string, target *node) error {
	var s status
	if err := r.cluster.Command(ctx, &s, "status"); err != nil {
		return err
	}
	i := slices.IndexFunc(s.Members, func(m localcluster.Member) bool { return m.Address == target.Advertise })
	if i < 0 {
		return fmt.Errorf("no member has the address %s", target.Advertise)
	}
	args := []string{"shard", "transfer-leader", "--key", key, "--to", fmt.Sprint(s.Members[i].ID)}
	return r.retry(ctx, func(ctx context.Context) error { return r.cluster.Command(ctx, nil, args...) })
}

// retry repeats a transfer of leadership, which can time out while syncs are slow.
func (r *conditionRun) retry(ctx context.Context, transfer func(context.Context) error) error {
	var last error
	err := r.cluster.waitUntil(ctx, readyTimeout, func(ctx context.Context) bool {
		last = transfer(ctx)
		return last == nil
	})
	return errors.Join(err, last)
}

// elections returns a number that grows with each election: etcd's term, or the elections that Kiloraft's nodes have
// started. It does not ask the node that hangs.
func (r *conditionRun) elections(ctx context.Context) (count uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for _, i := range r.servingNodes() {
		n := r.cluster.Nodes[i]
		if r.system.name == etcdSystem {
			s, err := r.clients[i].Status(ctx, n.Address)
			if err != nil {
				return 0, err
			}
			count = max(count, s.RaftTerm)
			continue
		}
		started, err := n.Metric("kiloraft_elections_total")
		if err != nil {
			return 0, err
		}
		count += uint64(started)
	}
	return count, nil
}
