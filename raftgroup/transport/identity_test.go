package transport

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestNodeThatStopsIsUnavailable(t *testing.T) {
	for reason, want := range map[Reason]bool{NotReady: true, WrongCluster: false} {
		if err := refuse(reason, "no"); errors.Is(err, shard.ErrUnavailable) != want {
			t.Errorf("%v is unavailable: %t", err, !want)
		}
	}
}
