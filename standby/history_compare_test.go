package standby

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

func TestASourceMayLackTheKeysOfALongSession(t *testing.T) {
	for _, c := range []struct {
		lease shard.LeaseID
		ttl   time.Duration
		want  bool
	}{
		{7, 15 * time.Minute, true},
		{7, 30 * time.Minute, false},
		{sharedlease.ID(shard.OpID{}, ""), 15 * time.Minute, false},
	} {
		leases := leaseSet{uint64(c.lease): {TtlNanos: int64(c.ttl)}}
		row := shard.Row{Key: shard.UserKey([]byte("agents/a")), KeyMeta: shard.KeyMeta{Lease: c.lease}}
		if leases.isExpendable(row, time.Second) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
