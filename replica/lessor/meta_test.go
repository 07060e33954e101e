package lessor

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestRecoveredAlone(t *testing.T) {
	for _, c := range []struct {
		self  shard.ReplicaID
		other shard.Role
		want  bool
	}{{1, shard.Learner, false}, {2 * shard.RecoveryJump, shard.Learner, true}, {2 * shard.RecoveryJump, shard.Voter, false}} {
		d := shard.Descriptor{Replicas: []shard.Replica{{ID: c.self, Role: shard.Voter}, {ID: c.self + 1, Role: c.other}}, NextReplica: c.self + 2}
		if got := recoveredAlone(&d, c.self); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
