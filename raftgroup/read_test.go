package raftgroup

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// A node with the maximum of waiting reads accepts no more of them. It still accepts
// confirmations, of which there are few, and on which all writes depend.
func TestConfirmationsAreAcceptedWhenReadsAreNot(t *testing.T) {
	c := newStartedCluster(t, 21, 3)
	l := c.waitLeader(5)
	c.put(5, "k=v")
	g := l.group(5)
	waiting := &g.host.readsWaiting
	waiting.Add(readsWaitingMax)
	if err := g.Read(&readRequest{done: func(*testMachine, error) {}}); !errors.Is(err, shard.ErrBusy) {
		t.Errorf("one read more than may wait: %v", err)
	}
	confirmed, outcome := 0, error(nil)
	if err := g.Confirm(&readRequest{done: func(_ *testMachine, err error) { confirmed, outcome = confirmed+1, err }}); err != nil {
		t.Fatal(err)
	}
	c.until("confirmed", func() bool { return confirmed > 0 })
	if confirmed != 1 || outcome != nil {
		t.Errorf("confirmed %d times: %v", confirmed, outcome)
	}
	if n := waiting.Add(-readsWaitingMax); n != 0 {
		t.Errorf("%d reads wait when all are done", n)
	}
	c.mustRead(5, "k", "v")
}

// readDuringApply lets a leader apply entries in several rounds. Its followers have applied all of them when the
// read arrives. The last one changes the epoch, as a split does, so the key may be served elsewhere already.
func readDuringApply(t testing.TB, trust rollcall.Trust) error {
	c := newCluster(t, 72, 3)
	c.trust = trust
	l, follower, other := c.startShard()
	last := l.machine(5).Applied().Index + 4
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != l.id || e.msg.GetType() != raftpb.MsgAppResp }
	large := strings.Repeat("v", committedBytesMax)
	for _, op := range []string{"version", "a=" + large, "b=" + large, "version"} {
		l.propose(5, op)
	}
	c.until("the others have the entries", func() bool {
		i, _ := follower.group(5).log.LastIndex()
		j, _ := other.group(5).log.LastIndex()
		return i == last && j == last
	})
	// All four are committed at once. The leader stops after the first.
	l.machine(5).ended = func(*testMachine) { l.env.stuck = "raft/0" }
	c.filter = nil
	c.until("a follower applies all", func() bool { return follower.machine(5).Applied().Index == last })
	if i := l.machine(5).Applied().Index; i == last || !l.group(5).Status().Lease {
		t.Errorf("the leader has applied entry %d, and has a lease: %t", i, l.group(5).Status().Lease)
	}
	var at uint64
	if err := l.group(5).Read(&readRequest{done: func(m *testMachine, _ error) { at = m.Applied().Index }}); err != nil {
		t.Fatal(err)
	}
	l.machine(5).ended = nil
	l.env.stuck = ""
	l.env.resume()
	c.until("the read is confirmed", func() bool { return at != 0 })
	if at < last {
		return fmt.Errorf("a read is confirmed at entry %d, and a follower has applied entry %d before", at, last)
	}
	return nil
}
