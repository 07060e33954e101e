package leasedkey

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

func TestHasHolder(t *testing.T) {
	const random = "a/" + randomNameAlphabet
	for _, c := range []struct {
		key   string
		lease shard.LeaseID
		ttl   time.Duration
		want  bool
	}{
		{"plain", 0, 0, false},
		{"leader", 0x7a, time.Minute, true},
		{"event", 0x7a, time.Hour, false},
		{"lock/7a", 0x7a, time.Hour, true},
		{random, 0x7a, time.Hour, true},
		{random, 0x7a, 720 * time.Hour, false},
		{random, sharedlease.ID(shard.OpID{}, ""), time.Minute, false},
	} {
		if HasHolder([]byte(c.key), c.lease, c.ttl) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
