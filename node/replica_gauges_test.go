package node

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

func TestReplicaHealth(t *testing.T) {
	d := shard.Descriptor{Replicas: []shard.Replica{
		{ID: 1, Node: 1, Role: shard.Voter}, {ID: 2, Node: 2, Role: shard.Voter}, {ID: 3, Node: 3, Role: shard.Voter},
		{ID: 4, Node: 4, Role: shard.Learner}, {ID: 5, Node: 5, Role: shard.Incoming}}}
	leaderOf := func(others ...raftgroup.Progress) raftgroup.Status {
		return raftgroup.Status{Replica: 1, LeaderNode: 1, Leading: true, Progress: append(others, raftgroup.Progress{Replica: 1})}
	}
	active := func(id shard.ReplicaID) raftgroup.Progress { return raftgroup.Progress{Replica: id, Active: true} }
	for name, c := range map[string]struct {
		status raftgroup.Status
		want   replicaHealth
	}{
		"follower":           {raftgroup.Status{LeaderNode: 2}, replicaHealth{}},
		"no leader":          {raftgroup.Status{}, replicaHealth{leaderless: 1}},
		"stopped":            {raftgroup.Status{Err: errors.New("corrupt")}, replicaHealth{stopped: 1}},
		"removed":            {raftgroup.Status{Err: raftgroup.ErrRemoved}, replicaHealth{}},
		"three voters":       {leaderOf(active(2), active(3)), replicaHealth{}},
		"an incoming voter":  {leaderOf(active(2), active(5)), replicaHealth{}},
		"a silent voter":     {leaderOf(active(2), raftgroup.Progress{Replica: 3}), replicaHealth{underReplicated: 1}},
		"a learner":          {leaderOf(active(2), active(4)), replicaHealth{underReplicated: 1}},
		"a voter lacks data": {leaderOf(active(2), raftgroup.Progress{Replica: 3, Active: true, Snapshot: true}), replicaHealth{underReplicated: 1}},
	} {
		var got replicaHealth
		if got.add(&d, &c.status, 3); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
