package storage

import (
	"errors"
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfStateWithARestore(t *testing.T) {
	s := goldentest.NewSamples(t, "v6_restored_state", *update)
	state := ReplicaState{Applied: 300, AppliedTerm: 4, LastRevision: shard.InitialRevision, Versions: 5, Bytes: 600, Restore: shard.Restore{ID: 0xfedcba9876543210, Threshold: 1_000_000},
		Descriptor: shard.Descriptor{ID: 7, Epoch: shard.Epoch{Version: 2, ConfVersion: 1}, Span: shard.UserSpan(), Replicas: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}}, NextReplica: 2}}
	if got, _, err := decodeReplicaState(s.Bytes("restoring", appendReplicaState(nil, &state))); err != nil || !reflect.DeepEqual(got, state) || !got.Restoring() {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()

	state.Restore = shard.Restore{}
	withoutID := append([]byte{restoredStateFormat, 0, 5}, appendReplicaState(nil, &state)[1:]...)
	if _, _, err := decodeReplicaState(withoutID); !errors.Is(err, shard.ErrMalformed) {
		t.Errorf("a restore without an ID: %v", err)
	}
}
