package cluster

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestADrainedNodeThatIsStillNeededIsNotSafeToStop(t *testing.T) {
	needed := &shard.InvalidError{Field: "node", Reason: "2 must not be stopped now: shards 1, 7 would lose quorum"}
	for err, want := range map[error]string{
		needed: "node 2 is drained but NOT safe to stop: shards 1, 7 would lose quorum",
		errors.New("timed out"): "node 2 is drained but may NOT be safe to stop, " +
			"because the final check failed: timed out",
	} {
		if got := unsafeToStopError(2, err).Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
