package node

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestFoundingNeedsTheVotersInBothHalves(t *testing.T) {
	const voter, learner, incoming, outgoing = shard.Voter, shard.Learner, shard.Incoming, shard.Outgoing
	for _, c := range []struct {
		roles []shard.Role
		want  bool
	}{
		{[]shard.Role{voter, voter, voter}, true},
		{[]shard.Role{voter, voter, learner}, false},
		{[]shard.Role{voter, incoming, incoming}, false},
		{[]shard.Role{voter, voter, outgoing}, false},
		{[]shard.Role{voter, voter, incoming, outgoing}, true}, // a move does not keep the cluster from serving
	} {
		var d shard.Descriptor
		for _, role := range c.roles {
			d.Replicas = append(d.Replicas, shard.Replica{Role: role})
		}
		if got := hasVoters(&d, 3); got != c.want {
			t.Errorf("%v: got %v, want %v", c.roles, got, c.want)
		}
	}
}
