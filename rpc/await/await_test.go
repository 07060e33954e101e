package await

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// The caller learns that the meta shard is silent, and that a write may still take effect, before its
// own time is over.
func TestAwaitMetaAnswersInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		silent := func(func(int, error)) {}
		var noLeader *shard.NotLeaderError
		if _, err := Meta(ctx, silent); !errors.As(err, &noLeader) || noLeader.Shard != shard.MetaID || errors.Is(err, shard.ErrUndetermined) || ctx.Err() != nil {
			t.Errorf("a read: %v", err)
		}
		if _, err := MetaWrite(ctx, silent); !errors.Is(err, shard.ErrUndetermined) || ctx.Err() != nil {
			t.Errorf("a write: %v", err)
		}
	})
}
