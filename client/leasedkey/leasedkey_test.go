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

func TestLockOfKnowsEachFormOfALeaseID(t *testing.T) {
	const lease = shard.LeaseID(0x007a00000000beef)
	for name, want := range map[string]string{
		"7a00000000beef": "jobs/", lease.String(): "jobs/", "007A00000000BEEF": "jobs/", "34339947158748911": "jobs/",
		"": "", "0000000000000000": "", "7a00000000beef00": "", "7abeef": "", "x007a00000000beef": "",
	} {
		if got := LockOf([]byte("jobs/"+name), lease); string(got) != want {
			t.Errorf("the key %q belongs to the lock %q, want %q", name, got, want)
		}
	}
}
