package storage

import (
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func stateOfStandby() ReplicaState {
	return ReplicaState{Applied: 300, AppliedTerm: 4, LastRevision: 2000, GCThreshold: 1000,
		Role: role.Role{Number: 300, Mode: role.Following, Floor: 1000},
		Descriptor: shard.Descriptor{ID: 7, Epoch: shard.Epoch{Version: 2, ConfVersion: 1}, Span: shard.UserSpan(),
			Replicas: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}}, NextReplica: 2}}
}

func TestFormatOfStateWithARole(t *testing.T) {
	s, state := goldentest.NewSamples(t, "v9_state_with_role", *update), stateOfStandby()
	for _, name := range []string{"following", "restored before"} {
		got, _, err := decodeReplicaState(s.Bytes(name, appendReplicaState(nil, &state)))
		if err != nil || !reflect.DeepEqual(got, state) {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
		state.Restore = shard.Restore{ID: 5, Threshold: 600}
	}
	s.Check()
}
