package maintenance

import (
	"flag"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

// Replicas compare digests across binaries. Package storage pins the digest of the data that precede these bytes.
func TestFormatOfDigestedState(t *testing.T) {
	attempt := shard.AttemptID{Counter: 300, Node: 4, Incarnation: 5}
	prepare := &shard.Command{Kind: shard.KindPrepare, Then: []shard.BatchOp{{Kind: shard.KindPut, Key: []byte("\x02k"), Value: []byte("value")}},
		Transaction: &shard.Transaction{Attempt: attempt, Age: attempt, Anchor: []byte("\x02z")}}
	s := goldentest.NewSamples(t, "v1_digested_state", *update)
	s.Bytes("state with a part and a decision", digestedState(&storage.ReplicaState{
		Applied: 1000, AppliedTerm: 7, LastRevision: 123456, GCThreshold: 1234, Versions: 55, Bytes: 1 << 33,
		Fence:     shard.AttemptID{Counter: 299, Node: 6, Incarnation: 7},
		Parts:     []*shard.Part{shard.NewPart(prepare, 301, true)},
		Decisions: []*shard.Decision{{Attempt: attempt, Revision: 302, Held: true, Parts: [][]byte{[]byte("\x02y")}}},
		Descriptor: shard.Descriptor{ID: 42, Span: shard.UserSpan(), Epoch: shard.Epoch{Version: 3, ConfVersion: 500},
			Replicas: []shard.Replica{{ID: 1, Node: 11, Role: shard.Voter}}, NextReplica: 2},
	}))
	s.Check()
}
