package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

func TestNeedOfARead(t *testing.T) {
	h, r, g := newTestShard(t)
	at := &read{r: r, command: shard.Command{Kind: shard.KindGet, Key: []byte("\x02c"), Revision: 9}}
	expect := func(what string, rd *read, want rollcall.Need) {
		t.Helper()
		if got := rd.Need(); got != want {
			t.Errorf("%s needs %+v, want %+v", what, got, want)
		}
	}
	expect("a read before a possible restore", at, rollcall.Need{})
	h.revisions.next = 5
	h.write(g, "\x02c", "v")
	expect("a read at a revision", at, rollcall.Need{Revision: 9})
	r.roleMode.Store(uint32(role.Following))
	expect("one on a standby", at, rollcall.Need{})

	latest := &read{r: r, command: shard.Command{Kind: shard.KindGet, Key: []byte("\x02c")}}
	expect("a read of the latest state", latest, rollcall.Need{})
	latest.command.Poll = true
	expect("a poll", latest, rollcall.Need{AcceptsLease: true})
}
