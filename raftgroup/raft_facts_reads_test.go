package raftgroup

import (
	"encoding/binary"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/storage"
)

// Further facts, as in raft_facts_test.go: about the contexts of heartbeats, and about pointers.

// factLeader returns replica 1 as the leader of term 6, with replica 2 as a second voter. Entry 11 is committed.
func factLeader(t *testing.T) *raft.RawNode { return factLeaderOn(t, factStorage(t, 5, 10, 1)) }

// finishWrites answers all that raft asks of its storage, and returns the reads that it confirms meanwhile.
func finishWrites(rn *raft.RawNode, st *raft.MemoryStorage) (confirmed []raft.ReadState) {
	for rn.HasReady() {
		rd := rn.Ready()
		confirmed = append(confirmed, rd.ReadStates...)
		for _, m := range rd.Messages {
			if m.GetType() == raftpb.MsgStorageAppend {
				_ = st.Append(m.Entries)
			}
			for _, r := range m.Responses {
				_ = rn.Step(r)
			}
		}
	}
	return confirmed
}

func factLeaderOn(t *testing.T, st *raft.MemoryStorage) *raft.RawNode {
	t.Helper()
	rn := factNode(t, 1, st, 10)
	lead(t, rn, st)
	finishWrites(rn, st)
	rn.ApplyConfChange(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{NodeId: new(uint64(2))}}})
	_ = rn.Step(plainMessage{Type: raftpb.MsgAppResp, From: 2, To: 1, Term: 6, Index: 11}.pb())
	_ = rn.Ready()
	return rn
}

func heartbeatAnswer(context []byte) *raftpb.Message {
	return plainMessage{Type: raftpb.MsgHeartbeatResp, From: 2, To: 1, Term: 6, Context: context}.pb()
}

// A heartbeat's context is the count of the leader's reads, and not the context of one of them.
func TestFactHeartbeatsCountReads(t *testing.T) {
	rn := factLeader(t)
	for count := uint64(1); count <= 2; count++ {
		rn.ReadIndex([]byte("the request's own context"))
		context := rn.Ready().Messages[0].Context
		if len(context) != raftContextBytes || isRound(context) || binary.LittleEndian.Uint64(context) != count {
			t.Fatalf("read %d has the context %x", count, context)
		}
	}
	_ = rn.Step(heartbeatAnswer(binary.LittleEndian.AppendUint64(nil, 1)))
	if states := rn.Ready().ReadStates; len(states) != 1 || string(states[0].RequestCtx) != "the request's own context" {
		t.Errorf("the answer to the first heartbeat confirms %v", states)
	}
}

// raft takes any context for a count. So an answer to a round confirms a later read, unless takeRound has seen it.
func TestFactAnyContextConfirmsReads(t *testing.T) {
	for _, taken := range []bool{false, true} {
		rn := factLeader(t)
		answer := heartbeatAnswer(roundContext(1))
		rn.ReadIndex([]byte("read"))
		if taken && takeRound(answer) == nil {
			t.Fatal("the answer is not one to a round")
		}
		_ = rn.Step(answer)
		if states := rn.Ready().ReadStates; (len(states) == 0) != taken {
			t.Errorf("context taken: %v; read states %v", taken, states)
		}
	}
}

// A follower echoes any context, also the 24 bytes of a leader of release 0.14.0.
func TestFactFollowerEchoesContext(t *testing.T) {
	rn := factNode(t, 3, factStorage(t, 5, 10, 1, 2, 3), 10)
	for _, context := range [][]byte{nil, roundContext(7), slices.Repeat([]byte{9}, 24)} {
		_ = rn.Step(plainMessage{Type: raftpb.MsgHeartbeat, From: 1, To: 3, Term: 5, Context: context}.pb())
		if m := rn.Ready().Messages[0]; m.GetType() != raftpb.MsgHeartbeatResp || !slices.Equal(m.Context, context) {
			t.Errorf("a heartbeat with %x is answered by %v", context, m)
		}
	}
}

// An answer of an earlier term confirms nothing, although each term counts its reads from 1.
func TestFactEarlierTermConfirmsNoRead(t *testing.T) {
	rn := factLeader(t)
	rn.ReadIndex([]byte("read"))
	answer := heartbeatAnswer(rn.Ready().Messages[0].Context)
	answer.Term = new(uint64(5))
	_ = rn.Step(answer)
	if states := rn.Ready().ReadStates; len(states) > 0 {
		t.Errorf("read states %v", states)
	}
}

// A change of term drops reads, and raft reports nothing. It also forgets who has answered which count.
func TestFactNewTermForgetsReadsAndAnswers(t *testing.T) {
	st := factStorage(t, 5, 10, 1)
	rn := factLeaderOn(t, st)
	first := binary.LittleEndian.AppendUint64(nil, 1)
	step := func(m plainMessage) []raft.ReadState {
		m.From, m.To = 2, 1
		_ = rn.Step(m.pb())
		return finishWrites(rn, st)
	}
	rn.ReadIndex([]byte("confirmed"))
	if states := step(plainMessage{Type: raftpb.MsgHeartbeatResp, Term: 6, Context: first}); len(states) != 1 {
		t.Fatalf("read states %v", states)
	}
	rn.ReadIndex([]byte("dropped"))
	states := step(plainMessage{Type: raftpb.MsgHeartbeat, Term: 7})
	for _, m := range []plainMessage{{Type: raftpb.MsgTimeoutNow, Term: 7}, {Type: raftpb.MsgVoteResp, Term: 8},
		{Type: raftpb.MsgAppResp, Term: 8, Index: 12}} {
		states = append(states, step(m)...)
	}
	rn.ReadIndex([]byte("new"))
	states = append(states, step(plainMessage{Type: raftpb.MsgHeartbeatResp, Term: 8, Context: make([]byte, 8)})...)
	if len(states) > 0 {
		t.Errorf("confirmed without an answer: %v", states)
	}
	states = step(plainMessage{Type: raftpb.MsgHeartbeatResp, Term: 8, Context: first})
	if len(states) != 1 || string(states[0].RequestCtx) != "new" {
		t.Errorf("read states %v", states)
	}
}

// A follower's log has the very entries of the message, and its answer points into the message. So a decoder reuses
// neither.
func TestFactFollowerKeepsPointers(t *testing.T) {
	rn := factNode(t, 3, factStorage(t, 5, 10, 1, 2, 3), 10)
	m := plainMessage{Type: raftpb.MsgApp, From: 1, To: 3, Term: 5, Index: 10, LogTerm: 5,
		Entries: []*raftpb.Entry{plainEntry{Index: 11, Term: 5}.pb()}}.pb()
	before := proto.CloneOf(m)
	_ = rn.Step(m)
	write := rn.Ready().Messages[0]
	if write.Entries[0] != m.Entries[0] || write.Responses[0].To != m.From {
		t.Errorf("raft has made copies: %v", write)
	}
	if !proto.Equal(m, before) {
		t.Errorf("raft has changed %v to %v", before, m)
	}
}

// A leader appends copies of proposals, and does not tell their positions (proposals.step). Its log shares them with
// its messages.
func TestFactLeaderCopiesProposals(t *testing.T) {
	rn := factLeader(t)
	proposed := &raftpb.Entry{Data: []byte("x")}
	_ = rn.Step(plainMessage{Type: raftpb.MsgProp, From: 1, Entries: []*raftpb.Entry{proposed}}.pb())
	rd := rn.Ready()
	appended := rd.Entries[0]
	if proposed.Index != nil || appended.GetIndex() != 12 || appended.GetTerm() != 6 || rd.Messages[0].Entries[0] != appended {
		t.Errorf("proposed %v, appended %v, sent %v", proposed, appended, rd.Messages[0])
	}
}

// raft needs only the entries to learn that they are applied, and takes them in parts (raftNode.applied).
func TestFactAppliedEntriesAreReportedInParts(t *testing.T) {
	st := factStorage(t, 5, 12, 1, 2, 3)
	_ = st.Append([]*raftpb.Entry{plainEntry{Index: 11, Term: 5}.pb(), plainEntry{Index: 12, Term: 5}.pb()})
	n := raftNode{RawNode: factNode(t, 3, st, 10)}
	for _, e := range n.Ready().CommittedEntries {
		n.applied([]*raftpb.Entry{e})
		if applied := n.BasicStatus().Applied; applied != e.GetIndex() {
			t.Errorf("applied %d after entry %d", applied, e.GetIndex())
		}
	}
	if st := n.BasicStatus(); st.Applied != 12 || st.HardState != (storage.HardState{Term: 5, Commit: 12}) || n.HasReady() {
		t.Errorf("status %+v, ready: %v", st, n.HasReady())
	}
}

// Each turn asks for the status several times. That of the RawNode has pointers, which must stay on the stack.
func TestFactStatusAllocatesNothing(t *testing.T) {
	n := raftNode{RawNode: factLeader(t)}
	if got := testing.AllocsPerRun(10, func() { n.commit = n.BasicStatus().Commit; n.HasReady() }); got > 0 {
		t.Errorf("%v allocations", got)
	}
}
