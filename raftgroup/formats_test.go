package raftgroup

import (
	"flag"
	"reflect"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

func TestFormatOfEntries(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_entries", *update)
	data := appendOperation([]byte{entryFormat}, &Proposal{Header: []byte("header"), Body: []byte("body")})
	s.Bytes("two operations", appendOperation(data, &Proposal{Body: make([]byte, 130)}))
	for _, sample := range []struct {
		name    string
		changes []shard.Change
	}{
		{"a learner is added", []shard.Change{{Kind: shard.AddLearner, Replica: 300, Node: 15}}},
		{"a learner is removed", []shard.Change{{Kind: shard.RemoveLearner, Replica: 300}}},
		{"a joint configuration begins", []shard.Change{{Kind: shard.Promote, Replica: 300}, {Kind: shard.Demote, Replica: 1}}},
		{"a joint configuration ends", []shard.Change{{Kind: shard.LeaveJoint}}},
	} {
		m := &shard.MembershipChange{Shard: 42, Epoch: shard.Epoch{Version: 3, ConfVersion: 500}, Changes: sample.changes}
		cc := confChange(m)
		cc.Context = shard.AppendMembershipChange(nil, m)
		data, err := proto.Marshal(cc)
		if err != nil {
			t.Fatal(err)
		}
		s.Bytes(sample.name, data)
	}
	s.Check()
}

// goldenMessage returns the encoding of m as a message from replica 4 to replica 300 in term 77.
func goldenMessage(startKey string, m *raftpb.Message, promised uint64) []byte {
	m.From, m.To, m.Term = new(uint64(4)), new(uint64(300)), new(uint64(77))
	return appendMessage(nil, 42, []byte(startKey), m, promised, messageBytes(42, []byte(startKey), m, promised))
}

func goldenSnapshot() *raftpb.Snapshot {
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(1000)), Term: new(uint64(76)),
		ConfState: &raftpb.ConfState{Voters: []uint64{4, 5}, VotersOutgoing: []uint64{4, 6}, Learners: []uint64{300}, LearnersNext: []uint64{6},
			AutoLeave: new(false)}}}
}

func TestFormatOfMessages(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_messages", *update)
	add := func(name, startKey string, m *raftpb.Message, promised uint64) {
		e, _, err := nextMessage(s.Bytes(name, goldenMessage(startKey, m, promised)))
		if err != nil || !reflect.DeepEqual(e.msg, m) || string(e.startKey) != startKey || e.promised != promised {
			t.Errorf("%s: decoded %+v, %v", name, e, err)
		}
	}
	add("append", "", plainMessage{Type: raftpb.MsgApp, LogTerm: 76, Index: 1000, Commit: 999, RejectHint: 900, Entries: []*raftpb.Entry{
		plainEntry{Term: 76, Index: 1001, Data: []byte("data")}.pb(), plainEntry{Term: 77, Index: 1002}.pb(), plainEntry{Term: 77, Index: 1003, Type: raftpb.EntryConfChangeV2, Data: []byte("change")}.pb()}}.pb(), 0)
	add("append that probes", "\x02start", plainMessage{Type: raftpb.MsgApp, LogTerm: 76, Index: 1000}.pb(), 0)
	add("append accepted, with a promise", "", plainMessage{Type: raftpb.MsgAppResp, Index: 1003}.pb(), 500)
	add("append rejected", "", plainMessage{Type: raftpb.MsgAppResp, Reject: true, LogTerm: 70, Index: 1000, RejectHint: 800}.pb(), 0)
	add("heartbeat", "", plainMessage{Type: raftpb.MsgHeartbeat, Commit: 999, Context: []byte("context")}.pb(), 0)
	add("heartbeat answered, with a promise", "", plainMessage{Type: raftpb.MsgHeartbeatResp, Context: []byte("context")}.pb(), 500)
	add("pre-vote", "", plainMessage{Type: raftpb.MsgPreVote, LogTerm: 76, Index: 1000, Commit: 999, RejectHint: 75}.pb(), 0)
	add("pre-vote granted", "", plainMessage{Type: raftpb.MsgPreVoteResp}.pb(), 0)
	add("vote after a transfer", "", plainMessage{Type: raftpb.MsgVote, LogTerm: 76, Index: 1000, Context: []byte(transferContext)}.pb(), 0)
	add("vote rejected", "", plainMessage{Type: raftpb.MsgVoteResp, Reject: true}.pb(), 0)
	add("timeout now", "", plainMessage{Type: raftpb.MsgTimeoutNow}.pb(), 0)
	add("header of a snapshot", "\x02start", plainMessage{Type: raftpb.MsgSnap, Snapshot: goldenSnapshot()}.pb(), 0)

	s.Bytes("datagram", appendDatagram(nil, []byte("datagram")))
	s.Bytes("removal notice", appendRemovalNotice(nil, 42, 4, 300))
	s.Bytes("removal inquiry", appendRemovalInquiry(nil, 42, 300))
	s.Bytes("release", appendRelease(nil, 42, 300, 77))
	s.Bytes("request for support", appendNumbers(nil, flagSupportRequest, 300, 1<<40))
	s.Bytes("support", appendSupport(nil, supportMessage{incarnation: 300, sentAt: 1 << 40, epoch: 500, duration: 2e9}))
	s.Check()
}

func TestFormatOfDisturbedSupport(t *testing.T) {
	s := goldentest.NewSamples(t, "v9_support", *update)
	m := supportMessage{incarnation: 300, sentAt: 1 << 40, epoch: 500, duration: 2e9, disturbed: true}
	if e, _, err := nextMessage(s.Bytes("of a disturbed node", appendSupport(nil, m))); err != nil || e.support != m {
		t.Errorf("decoded %+v, %v", e.support, err)
	}
	s.Check()
}

func TestFormatOfLeasesAndSuspicions(t *testing.T) {
	s := goldentest.NewSamples(t, "v12_support", *update)
	m := supportMessage{incarnation: 300, sentAt: 1 << 40, duration: 3125e5}
	if e, _, err := nextMessage(s.Bytes("request for a lease", appendSupport(nil, m))); err != nil || e.support != m {
		t.Errorf("decoded %+v, %v", e.support, err)
	}
	if e, _, err := nextMessage(s.Bytes("a node is missed", appendMissed(nil, 300))); err != nil || e.missed != 300 {
		t.Errorf("decoded %+v, %v", e, err)
	}
	s.Check()
}

func TestFormatOfRollCalls(t *testing.T) {
	s := goldentest.NewSamples(t, "v13_roll_calls", *update)
	for i, m := range []rollcall.Message{
		{Kind: rollcall.KindCall, Incarnation: 3, Number: 300, Revision: 1 << 40, Epoch: 1<<32 + 5},
		{Kind: rollcall.KindAnswer, Incarnation: 3, Number: 300, Revision: 1 << 40, Epoch: 2<<32 + 1},
		{Kind: rollcall.KindVoucher, Revision: 1 << 40, Epoch: 2<<32 + 1},
	} {
		name := []string{"call", "answer", "voucher"}[i]
		if e, _, err := nextMessage(s.Bytes(name, appendRollCall(nil, m))); err != nil || e.rollCall != m {
			t.Errorf("decoded %+v, %v", e.rollCall, err)
		}
	}
	s.Check()
}

func TestAcceptedEntriesAndMessages(t *testing.T) {
	cputest.Long(t)
	l := goldentest.NewList(t, "raft", *update)
	l.Values("entry of format", []byte{entryFormat}, 0, goldentest.ErrorOf(openEntry))

	// The samples are without their length, which decode adds.
	withoutLength := func(b []byte) []byte { return b[1:] }
	decode := func(b []byte) error {
		_, _, err := nextMessage(codec.AppendBytes(nil, b))
		return err
	}
	heartbeat := withoutLength(goldenMessage("", plainMessage{Type: raftpb.MsgHeartbeat}.pb(), 0))
	probe := withoutLength(goldenMessage("\x02start", plainMessage{Type: raftpb.MsgApp}.pb(), 0))
	entries := withoutLength(goldenMessage("", plainMessage{Type: raftpb.MsgApp, Entries: []*raftpb.Entry{plainEntry{Term: 77}.pb()}}.pb(), 0))
	snapshot := withoutLength(goldenMessage("", plainMessage{Type: raftpb.MsgSnap, Snapshot: goldenSnapshot()}.pb(), 0))
	for _, sample := range [][]byte{heartbeat, probe, withoutLength(appendRemovalNotice(nil, 42, 4, 300))} {
		for _, flags := range l.Values("message with flags", sample, 0, decode) {
			l.Extension(flags.Line, flags.Input, decode)
		}
	}
	const typeOffset = 5 // after the flags, the shard and both replicas
	for _, sample := range [][]byte{heartbeat, entries, snapshot} {
		l.Values("raft message of type", sample, typeOffset, decode)
		l.Flags("raft message with field", sample, typeOffset+1, decode)
	}
	l.Values("raft message with an entry of type", entries, len(entries)-3, decode)
	l.Add("%d bytes of a context", contextBytesMax)
	l.Add("%d bytes of a datagram", datagramBytesMax)
	l.Add("%d members in a list of a snapshot", membersMax)
	l.Check()
}
