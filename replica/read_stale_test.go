package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/internal/closed"
	"github.com/kiloraft/kiloraft/shard"
)

func TestWhichReplicasLag(t *testing.T) {
	c := newClosedTest(t)
	lags := func(rejoining bool) bool {
		return c.store.local.lags(shard.UserSpan(), closed.Requirement{Revision: 9, Rejoining: rejoining})
	}
	c.g.follow()
	if !lags(false) {
		t.Error("a follower below the revision does not lag")
	}
	c.g.machine.InstallBegin()
	if !lags(false) {
		t.Error("a follower that installs a snapshot does not lag")
	}
	c.r.leadership.Store(&raftgroup.Leadership{})
	if lags(false) || !lags(true) {
		t.Error("a replica without a leader must lag only while its node rejoins")
	}
}
