package catalog

import (
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func mergeOperation() Operation {
	return Operation{ID: 300, Shard: 7, State: OperationRunning, Began: 1_700_000_000,
		Merge: &Merge{Left: 5, Key: shard.UserKey([]byte("m")), Epoch: shard.Epoch{Version: 4, ConfVersion: 200}}}
}

func TestFormatOfMergeOperations(t *testing.T) {
	s := goldentest.NewSamples(t, "v6_merge_operations", *update)
	add := func(name string, op Operation) {
		if got, err := decodeOperation(s.Bytes(name, op.encode())); !reflect.DeepEqual(got, op) || err != nil {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
	}
	op := mergeOperation()
	add("a running merge", op)
	op.State, op.Reason, op.Ended = OperationFailed, "node 3 is dead", op.Began+2
	add("a failed merge", op)
	s.Check()
}
