package catalog

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// All counters jump in a recovery. The counter of operations may not exist yet.
func TestNoIDIsAllocatedTwiceAfterARecovery(t *testing.T) {
	h := newFixture(t)
	h.bootstrap(3)
	recoverCounters := func() {
		t.Helper()
		ws, err := RecoveredCounters(func(key []byte) ([]byte, error) {
			if !h.kv.Has(key) {
				return nil, nil
			}
			return h.kv.Get(key), nil
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, w := range ws {
			h.kv.Put(w.Key, w.Value)
		}
	}
	recoverCounters()
	op, err := h.begin(Operation{Shard: 2, Target: 2})
	if err != nil || op.ID <= recoveredOperationsJump {
		t.Fatalf("%+v, %v", op, err)
	}
	recoverCounters()
	later, err := h.begin(Operation{Shard: 3, Target: 2})
	if err != nil || later.ID <= op.ID+recoveredOperationsJump {
		t.Fatalf("%+v after %+v, %v", later, op, err)
	}
	if id, err := h.allocate(); err != nil || id <= 2*recoveredNodesJump {
		t.Fatalf("node %d, %v", id, err)
	}
	if _, err := RecoveredCounters(func([]byte) ([]byte, error) { return nil, nil }); !errors.Is(err, shard.ErrMalformed) {
		t.Fatalf("a meta shard without counters: %v", err)
	}
}
