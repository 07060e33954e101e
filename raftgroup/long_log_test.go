package raftgroup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

const usualLogBytes = 64 << 10

// absence is a cluster whose shard 5 counts as 4 MiB, and sleeps. far is down, and has missed 512 KiB.
type absence struct {
	*cluster
	near       []*testNode
	far        *testNode
	shardBytes int64
}

func newAbsence(t *testing.T, crowdedGroups int) *absence {
	a := &absence{cluster: newCluster(t, 37, 3), shardBytes: 4 << 20}
	a.config = func(cfg *Config) {
		cfg.LogBytesMax, cfg.IncomingBytesMax, cfg.CrowdedGroups = usualLogBytes, 256<<10, crowdedGroups
		cfg.ShardBytes = func(shard.ID) int64 { return a.shardBytes }
	}
	leader, follower, far := a.startShard()
	a.runFor(time.Second)
	a.near, a.far = []*testNode{leader, follower}, far
	far.crash()
	a.runFor(5 * time.Second)
	a.write(512 << 10)
	a.runFor(5 * time.Second)
	return a
}

func (a *absence) write(bytes int) {
	for i := range bytes >> 11 {
		a.put(5, fmt.Sprintf("k%d=%s", i%8, strings.Repeat("v", 2<<10)))
	}
}

func (a *absence) mustHaveShortLogs(nodes ...*testNode) {
	a.t.Helper()
	a.runFor(5 * time.Second)
	for _, n := range nodes {
		if size, charged := n.group(5).log.Bytes(), n.host.longLogs.bytes.Load(); size > usualLogBytes || charged != 0 {
			a.t.Errorf("the log on node %d has %d bytes, and %d are charged", n.id, size, charged)
		}
	}
}

func TestLongLogCoversAnAbsence(t *testing.T) {
	for name, meanwhile := range map[string]func(*absence){
		"nothing": func(*absence) {},
		"another leader": func(a *absence) {
			a.near[0].transfer(5, a.near[1].group(5).replica)
			a.until("the transfer", func() bool { return a.leader(5) == a.near[1] })
			a.write(128 << 10)
		},
		"restarts that forget the shard's size": func(a *absence) {
			a.shardBytes = 0
			for _, n := range a.near {
				n.crash()
				n.start()
				a.write(8 << 10)
			}
		},
		"lost messages": func(a *absence) { a.lossPercent = 10 },
	} {
		for _, crowdedGroups := range []int{0, -1} {
			t.Run(fmt.Sprint(name, crowdedGroups), func(t *testing.T) {
				a := newAbsence(t, crowdedGroups)
				meanwhile(a)
				a.far.start()
				a.mustAgree(5)
				if a.snapshotsSent != 0 {
					t.Errorf("%d snapshots were sent", a.snapshotsSent)
				}
				a.mustHaveShortLogs(a.nodes...)
			})
		}
	}
}

func TestLongLogEnds(t *testing.T) {
	for name, cause := range map[string]func(*absence){
		"at a quarter of the shard": func(a *absence) { a.write(640 << 10) },
		"at the budget": func(a *absence) {
			for _, n := range a.near {
				n.host.SetLogBudget(512 << 10)
			}
			a.write(128 << 10)
		},
		"without a budget, in sleep": func(a *absence) {
			for _, n := range a.near {
				if !n.group(5).Status().Asleep {
					a.t.Errorf("node %d is awake", n.id)
				}
				n.host.SetLogBudget(0)
			}
		},
		"when the voter is removed": func(a *absence) {
			id := shard.ReplicaID(a.far.id)
			a.mustChange(5, shard.Change{Kind: shard.Demote, Replica: id})
			a.mustChange(5, shard.Change{Kind: shard.LeaveJoint})
			a.mustChange(5, shard.Change{Kind: shard.RemoveLearner, Replica: id})
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAbsence(t, 0)
			cause(a)
			a.mustHaveShortLogs(a.near...)
		})
	}
}

func TestLongLogCoversASnapshot(t *testing.T) {
	a := newAbsence(t, 0)
	a.write(640 << 10) // the absent node needs a snapshot now
	a.mustHaveShortLogs(a.near...)
	a.shardBytes, a.snapshotDelay = 64<<20, time.Minute
	a.far.start()
	held := a.beingSent(5)
	a.write((snapshotHoldsTimes + 8) * usualLogBytes)
	if first, _ := held.g.log.FirstIndex(); held.deliveredAt > 0 || first > held.index.Load()+1 {
		t.Fatalf("the log starts at %d, and a snapshot at %d was delivered at %d", first, held.index.Load(), held.deliveredAt)
	}
	a.runFor(time.Minute)
	if a.mustAgree(5); a.snapshotsSent != 1 {
		t.Errorf("%d snapshots were sent", a.snapshotsSent)
	}
	a.mustHaveShortLogs(a.nodes...)
}

// catchUp starts the absent node, and returns the most entries that were in flight to it.
func (a *absence) catchUp() (most uint64) {
	var acknowledged uint64
	a.onSend = func(from *testNode, e *envelope) {
		if m := e.msg; from == a.far && isAcknowledgement(m) {
			acknowledged = m.GetIndex()
		} else if n := len(m.GetEntries()); n > 0 {
			most = max(most, m.GetEntries()[n-1].GetIndex()-min(acknowledged, m.GetIndex()))
		}
	}
	a.far.start()
	a.mustAgree(5)
	return most
}

func TestLongLogIsSentToVotersInAWindow(t *testing.T) {
	const window = (2*catchUpBytesMin + usualLogBytes) >> 11
	if most := newAbsence(t, 0).catchUp(); most == 0 || most > window {
		t.Errorf("%d entries of 2 KiB were in flight", most)
	}
	a := newAbsence(t, 0)
	a.mustChange(5, shard.Change{Kind: shard.Demote, Replica: shard.ReplicaID(a.far.id)})
	a.mustChange(5, shard.Change{Kind: shard.LeaveJoint})
	a.config = func(*Config) {} // its queue takes a whole message
	if most := a.catchUp(); most <= window {
		t.Errorf("%d entries were in flight to a learner", most)
	}
}

func TestFormatOfHeartbeatWithHeldIndex(t *testing.T) {
	s := goldentest.NewSamples(t, "v10_heartbeat", *update)
	m := plainMessage{Type: raftpb.MsgHeartbeat, Commit: 999, RejectHint: 900}.pb()
	if e, _, err := nextMessage(s.Bytes("heartbeat", goldenMessage("", m, 0))); err != nil || e.msg.GetRejectHint() != 900 {
		t.Errorf("decoded %+v, %v", e, err)
	}
	s.Check()
}
