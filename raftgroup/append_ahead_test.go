package raftgroup

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/internal/testkit/planted"
	"github.com/kiloraft/kiloraft/shard"
)

// aheadFollower is a steady follower whose last entry was appended ahead of raft. The test plays its leader: no other
// message of raft reaches or leaves it. It has just had a tick.
type aheadFollower struct {
	*testNode
	g    *Group
	sent []envelope // since the last delivery
}

func newAheadFollower(t testing.TB) *aheadFollower {
	c := newCluster(t, 150, 3)
	c.config = func(cfg *Config) { cfg.CrowdedGroups = -1 }
	_, n, _ := c.startShard()
	c.writeFor(2 * time.Second)
	f := &aheadFollower{testNode: n, g: n.group(5)}
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		if e.isRaft() && from == f.id {
			f.sent = append(f.sent, *e)
		}
		return !e.isRaft() || (from != f.id && to != f.id)
	}
	f.deliver(f.next("k=a"))
	f.awaitTick()
	f.deliver(f.next("k=b"))
	if f.g.ahead.state != raftBehind {
		t.Fatal("the follower has taken no short turn")
	}
	return f
}

func (f *aheadFollower) awaitTick() {
	clock := f.g.clock
	f.c.until("the follower gets a tick", func() bool { return f.g.clock > clock })
}

func (f *aheadFollower) last() uint64 {
	last, _ := f.group(5).log.LastIndex()
	return last
}

// next returns an append that continues the log with an operation, and commits all before it.
func (f *aheadFollower) next(op string) incomingMessage {
	p, last := f.g.promise, f.last()
	e := raftpb.Entry{Index: last + 1, Term: p.term, Data: appendOperation([]byte{entryFormat}, &Proposal{Body: []byte(op)})}
	return incomingMessage{node: p.node, epoch: p.epoch, msg: raftpb.Message{Type: raftpb.MsgApp, From: uint64(p.leader),
		To: uint64(f.g.replica), Term: p.term, Index: last, LogTerm: p.term, Commit: last, Entries: []raftpb.Entry{e}}}
}

// fromThird returns a message of the other follower, in the next term.
func (f *aheadFollower) fromThird(m raftpb.Message) incomingMessage {
	m.From, m.To, m.Term = uint64(6-f.g.replica-f.g.promise.leader), uint64(f.g.replica), f.g.promise.term+1
	return incomingMessage{node: shard.NodeID(m.From), epoch: f.host.support.epochOf(shard.NodeID(m.From)), msg: m}
}

// deliver gives the follower messages for one turn, and the time for a sync. It returns the last answer, if any.
func (f *aheadFollower) deliver(messages ...incomingMessage) envelope {
	f.sent = nil
	for _, m := range messages {
		f.g.pushMessage(m)
	}
	over := false
	f.c.env.AfterFunc(10*time.Millisecond, f.c.env.NewQueue(""), func() { over = true })
	f.c.until("the time is over", func() bool { return over })
	if len(f.sent) == 0 {
		return envelope{}
	}
	return f.sent[len(f.sent)-1]
}

func (f *aheadFollower) checkApplied(want uint64) error {
	if got := f.g.applied.Index; got != want {
		return fmt.Errorf("entry %d is applied, want %d", got, want)
	}
	return nil
}

func checkRefusal(e envelope) error {
	if !e.msg.Reject {
		return fmt.Errorf("the answer is %v at index %d, and no refusal", e.msg.Type, e.msg.Index)
	}
	return nil
}

var aheadScenarios = []struct {
	name string
	bug  planted.Bug // that makes run fail; may be empty
	run  func(*aheadFollower) error
}{
	{"the acknowledgement is raft's", "", func(f *aheadFollower) error {
		m := f.next("k=c")
		short, full := f.deliver(m), f.deliver(m)
		if short.msg.Index != f.last() || !reflect.DeepEqual(short, full) || len(f.sent) != 1 {
			return fmt.Errorf("a short turn answers %+v, and raft %+v", short, f.sent)
		}
		return nil
	}},
	{"two appends share a turn", "", func(f *aheadFollower) error {
		first, second := f.next("k=c"), f.next("k=d")
		second.msg.Index++
		second.msg.Entries[0].Index++
		if e := f.deliver(first, second); e.msg.Index != second.msg.Index+1 || f.g.ahead.state != raftBehind {
			return fmt.Errorf("entry %d of %d is acknowledged in state %d", e.msg.Index, f.last(), f.g.ahead.state)
		}
		return nil
	}},
	{"a crash keeps what was acknowledged", planted.AheadAckedUnsynced, func(f *aheadFollower) error {
		acknowledged := f.deliver(f.next("k=c")).msg.Index
		f.env.stuck = "storage sync"
		acknowledged = max(acknowledged, f.deliver(f.next("k=d")).msg.Index)
		f.crash()
		f.start()
		if acknowledged == 0 || f.last() < acknowledged {
			return fmt.Errorf("entry %d was acknowledged, and the log ends at %d", acknowledged, f.last())
		}
		return nil
	}},
	{"a candidate lacks the entry", planted.VoteBeforeCatchUp, func(f *aheadFollower) error {
		return checkRefusal(f.deliver(f.fromThird(raftpb.Message{Type: raftpb.MsgVote, Index: f.last() - 1,
			LogTerm: f.g.promise.term, Context: []byte(transferContext)})))
	}},
	{"a new leader replaces the entry", "", func(f *aheadFollower) error {
		m := f.fromThird(f.next("k=new").msg)
		m.msg.Index--
		m.msg.Entries[0].Index--
		m.msg.Entries[0].Term++
		f.deliver(m)
		f.c.until("it is applied", func() bool { return f.g.applied.Index == f.last() })
		if value := f.machine(5).get("k"); value != "new" {
			return fmt.Errorf("the value is %q", value)
		}
		return nil
	}},
	{"a new leader continues the log", planted.AheadOfAnyLeader, func(f *aheadFollower) error {
		m := f.fromThird(f.next("k=c").msg)
		if e := f.deliver(m); e.msg.Term != m.msg.Term || e.msg.To != m.msg.From {
			return fmt.Errorf("the answer goes to replica %d in term %d", e.msg.To, e.msg.Term)
		}
		return nil
	}},
	{"a new epoch renews the promise", planted.AheadOfAnyLeader, func(f *aheadFollower) error {
		m := f.next("k=c")
		m.epoch++
		if e := f.deliver(m); e.promised != m.epoch {
			return fmt.Errorf("the answer promises epoch %d, want %d", e.promised, m.epoch)
		}
		return nil
	}},
	{"an append was lost", "", func(f *aheadFollower) error {
		m := f.next("k=c")
		m.msg.Index++
		m.msg.Entries[0].Index++
		return checkRefusal(f.deliver(m))
	}},
	{"the last entry is a former leader's", planted.AheadOfAnyEntry, func(f *aheadFollower) error {
		f.deliver(f.fromThird(raftpb.Message{Type: raftpb.MsgHeartbeat}))
		f.c.until("the follower is steady again", f.g.steadiness.steady.Load)
		return checkRefusal(f.deliver(f.next("k=c")))
	}},
	{"the tick applies what is committed", planted.TailNotHidden, func(f *aheadFollower) error {
		f.deliver(f.next("k=c"))
		f.awaitTick()
		if bytes := f.g.worker.waitingBytes; bytes != 0 {
			return fmt.Errorf("%d bytes count as waiting", bytes)
		}
		return f.checkApplied(f.last() - 1)
	}},
	{"an urgent entry does not wait", planted.AheadOfUrgentEntry, func(f *aheadFollower) error {
		f.deliver(f.next("version"))
		f.deliver(f.next("k=c"))
		return f.checkApplied(f.last() - 1)
	}},
	{"a reader does not wait", planted.AheadOfReader, func(f *aheadFollower) error {
		f.g.ApplyUpTo(Position{Index: f.last(), Term: f.g.promise.term})
		f.deliver()
		err := f.checkApplied(f.last())
		f.g.ApplyUpTo(Position{Index: f.last() + 1, Term: f.g.promise.term})
		f.deliver()
		m := f.next("k=c")
		m.msg.Commit++
		f.deliver(m)
		return cmp.Or(err, f.checkApplied(f.last()))
	}},
	{"many bytes do not wait", planted.AheadUnbounded, func(f *aheadFollower) error {
		for range 3 {
			f.deliver(f.next("k=" + strings.Repeat("x", waitingBytesMax/2)))
		}
		return f.checkApplied(f.last() - 1)
	}},
	{"many bytes of other groups do not wait", planted.AheadUnbounded, func(f *aheadFollower) error {
		f.g.worker.waitingBytes += waitingBytesMaxWorker
		f.deliver(f.next("k=c"))
		return f.checkApplied(f.last() - 1)
	}},
	{"a store that has lost entries is silent", "", func(f *aheadFollower) error {
		f.host.silenced.Store(true)
		f.deliver(f.next("k=c"))
		if len(f.sent) > 0 {
			return errors.New("it acknowledges")
		}
		return nil
	}},
	{"a removed replica is silent", "", func(f *aheadFollower) error {
		f.g.removal.learn(9)
		f.deliver(f.next("k=c"))
		if len(f.sent) > 0 || f.g.worker.waitingBytes != 0 {
			return fmt.Errorf("it sends %d messages, and %d bytes count as waiting", len(f.sent), f.g.worker.waitingBytes)
		}
		return nil
	}},
}

func TestAppendAhead(t *testing.T) {
	for _, s := range aheadScenarios {
		t.Run(s.name, func(t *testing.T) {
			if err := s.run(newAheadFollower(t)); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestSteadyFollowerTakesOneReadyPerTick(t *testing.T) {
	c, _, f := newSteadyCluster(t, 151)
	before := f.host.Stats()
	const intervals = 20
	entries := c.writeFor(intervals * 300 * time.Millisecond)
	after := f.host.Stats()
	if readies, answers := after.Readies-before.Readies, after.Messages-before.Messages; readies > intervals+1 || answers != entries {
		t.Errorf("%d entries: %d calls of Ready, %d answers", entries, readies, answers)
	}
	c.mustAgree(5)
	c.until("the budget of messages is free", func() bool { return f.host.Stats().IncomingBytes == 0 })
}

// shortenedStorage has a log that seems to end at last, unless that is 0.
type shortenedStorage struct {
	*raft.MemoryStorage
	last uint64
}

func (s *shortenedStorage) LastIndex() (uint64, error) {
	last, err := s.MemoryStorage.LastIndex()
	return cmp.Or(s.last, last), err
}

// raft takes entries that are in its storage already for new ones if LastIndex alone hides them. It may be told that
// they are written before it has asked for that. Its Ready then has nothing to write, and one acknowledgement. Without
// the hiding it never hands them out.
func TestFactRaftCatchesUp(t *testing.T) {
	entries := []raftpb.Entry{{Index: 11, Term: 5}, {Index: 12, Term: 5}, {Index: 13, Term: 5}}
	for visible, committed := range map[uint64]int{10: 2, 13: 0} {
		st := &shortenedStorage{MemoryStorage: factStorage(t, 5, 10, 1, 2, 3)}
		rn := factNode(t, 3, st, 10)
		_ = st.Append(entries)
		st.last = visible
		_ = rn.Step(raftpb.Message{Type: raftpb.MsgApp, From: 1, To: 3, Term: 5, Index: 10, LogTerm: 5, Entries: entries, Commit: 12})
		st.last = 0
		_ = rn.Step(raftpb.Message{Type: raftpb.MsgStorageAppendResp, From: raft.LocalAppendThread, To: 3, Term: 5, Index: 13, LogTerm: 5})
		rd := rn.Ready()
		if len(rd.CommittedEntries) != committed || rn.HasReady() {
			t.Errorf("visible up to %d: %d committed entries, another Ready: %t", visible, len(rd.CommittedEntries), rn.HasReady())
		}
		got := slices.DeleteFunc(rd.Messages, func(m raftpb.Message) bool { return m.Type == raftpb.MsgStorageApply })
		want := []raftpb.Message{{Type: raftpb.MsgStorageAppend, From: 3, To: raft.LocalAppendThread, Term: 5, Commit: 12,
			Responses: []raftpb.Message{{Type: raftpb.MsgAppResp, From: 3, To: 1, Term: 5, Index: 13}}}}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("visible up to %d: messages %+v", visible, got)
		}
	}
}

// While a snapshot is being installed raft has no Ready, but its applied index is below its commit index.
func TestFactInstallationShowsInStatus(t *testing.T) {
	rn := factNode(t, 3, factStorage(t, 5, 10, 1, 2, 3), 10)
	_ = rn.Step(raftpb.Message{Type: raftpb.MsgSnap, From: 1, To: 3, Term: 5, Snapshot: &raftpb.Snapshot{
		Metadata: raftpb.SnapshotMetadata{Index: 20, Term: 5, ConfState: raftpb.ConfState{Voters: []uint64{1, 2, 3}}}}})
	rn.Ready()
	if st := rn.BasicStatus(); st.Applied != 10 || st.Commit != 20 || rn.HasReady() {
		t.Errorf("applied %d, commit %d, a Ready: %t", st.Applied, st.Commit, rn.HasReady())
	}
}
