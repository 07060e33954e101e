package raftgroup

import (
	"bytes"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

func quietLogger() raft.Logger { return raftLogger{log: slog.New(slog.DiscardHandler)} }

func sampleMessages() []*raftpb.Message {
	return []*raftpb.Message{
		plainMessage{Type: raftpb.MsgHeartbeat, From: 1, To: 2, Term: 7, Commit: 300, Context: bytes.Repeat([]byte{9}, 24)}.pb(),
		plainMessage{Type: raftpb.MsgHeartbeatResp, From: 2, To: 1, Term: 7}.pb(),
		plainMessage{Type: raftpb.MsgApp, From: 1, To: 2, Term: 7, LogTerm: 6, Index: 1000, Commit: 990, Entries: []*raftpb.Entry{
			plainEntry{Type: raftpb.EntryNormal, Term: 6, Index: 1001, Data: []byte("one")}.pb(),
			plainEntry{Type: raftpb.EntryConfChangeV2, Term: 7, Index: 1002, Data: bytes.Repeat([]byte("x"), 300)}.pb(),
			plainEntry{Type: raftpb.EntryNormal, Term: 7, Index: 1003}.pb(),
		}}.pb(),
		plainMessage{Type: raftpb.MsgAppResp, From: 2, To: 1, Term: 7, Index: 1003, Reject: true, RejectHint: 900, LogTerm: 5}.pb(),
		plainMessage{Type: raftpb.MsgVote, From: 3, To: 2, Term: 8, Index: 1003, LogTerm: 7, Context: []byte("CampaignTransfer")}.pb(),
		plainMessage{Type: raftpb.MsgPreVoteResp, From: 2, To: 3, Term: 9}.pb(),
		plainMessage{Type: raftpb.MsgTimeoutNow, From: 2, To: 3, Term: 9}.pb(),
		plainMessage{Type: raftpb.MsgSnap, From: 2, To: 3, Term: 9, Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(50)), Term: new(uint64(4)),
			ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}, VotersOutgoing: []uint64{1, 4}, Learners: []uint64{3}, LearnersNext: []uint64{4},
				AutoLeave: new(false)}}}}.pb(),
	}
}

func TestMessagesRoundTrip(t *testing.T) {
	var frame []byte
	startKeys, promises := [][]byte{nil, []byte("\x02start")}, []uint64{0, 7, 3 << 32}
	for i, m := range sampleMessages() {
		size, before := messageBytes(shard.ID(300+i), startKeys[i%2], m, promises[i%3]), len(frame)
		frame = appendMessage(frame, shard.ID(300+i), startKeys[i%2], m, promises[i%3], size)
		if got := len(frame) - before - codec.UvarintLen(uint64(size)); got != size {
			t.Errorf("%v: %d bytes, announced %d", m.GetType(), got, size)
		}
	}
	for i, want := range sampleMessages() {
		e, rest, err := nextMessage(frame)
		if err != nil {
			t.Fatal(err)
		}
		if e.shard != shard.ID(300+i) || uint64(e.from) != want.GetFrom() || uint64(e.to) != want.GetTo() || !reflect.DeepEqual(e.msg, want) || !bytes.Equal(e.startKey, startKeys[i%2]) || e.promised != promises[i%3] {
			t.Errorf("message %d arrived as %+v, want %+v", i, e, want)
		}
		frame = rest
	}
	if len(frame) != 0 {
		t.Errorf("%d bytes left", len(frame))
	}
}

func TestDecodedMessageDoesNotAliasFrame(t *testing.T) {
	m := sampleMessages()[2]
	frame := appendMessage(nil, 5, nil, m, 0, messageBytes(5, nil, m, 0))
	e, _, err := nextMessage(frame)
	if err != nil {
		t.Fatal(err)
	}
	clear(frame)
	if !reflect.DeepEqual(e.msg, sampleMessages()[2]) {
		t.Error("the message changed with its frame")
	}
}

// Messages that are cut short are refused, and types that must not travel.
func TestMalformedMessagesAreRefused(t *testing.T) {
	for _, m := range sampleMessages() {
		frame := appendMessage(nil, 5, nil, m, 0, messageBytes(5, nil, m, 0))
		for cut := range len(frame) {
			if _, _, err := nextMessage(frame[:cut]); !errors.Is(err, shard.ErrMalformed) {
				t.Errorf("%v cut to %d of %d bytes: %v", m.GetType(), cut, len(frame), err)
			}
		}
	}
	for _, typ := range []raftpb.MessageType{raftpb.MsgHup, raftpb.MsgProp, raftpb.MsgReadIndex, raftpb.MsgReadIndexResp,
		raftpb.MsgStorageAppend, raftpb.MsgStorageAppendResp, raftpb.MsgStorageApply, raftpb.MsgTransferLeader, 99} {
		m := plainMessage{Type: typ, From: 1, To: 2, Term: 3}.pb()
		if _, _, err := nextMessage(appendMessage(nil, 5, nil, m, 0, messageBytes(5, nil, m, 0))); !errors.Is(err, shard.ErrMalformed) {
			t.Errorf("%v: %v", typ, err)
		}
	}
	for name, m := range map[string]*raftpb.Message{
		"term 0":             plainMessage{Type: raftpb.MsgHeartbeat, From: 1, To: 2}.pb(),
		"to itself":          plainMessage{Type: raftpb.MsgHeartbeat, From: 2, To: 2, Term: 1}.pb(),
		"no sender":          plainMessage{Type: raftpb.MsgHeartbeat, To: 2, Term: 1}.pb(),
		"entries decreasing": plainMessage{Type: raftpb.MsgApp, From: 1, To: 2, Term: 5, LogTerm: 4, Entries: []*raftpb.Entry{plainEntry{Term: 3}.pb()}}.pb(),
		"entries ahead":      plainMessage{Type: raftpb.MsgApp, From: 1, To: 2, Term: 5, LogTerm: 4, Entries: []*raftpb.Entry{plainEntry{Term: 6}.pb()}}.pb(),
		"entries elsewhere":  plainMessage{Type: raftpb.MsgHeartbeat, From: 1, To: 2, Term: 5, Entries: []*raftpb.Entry{plainEntry{Term: 5}.pb()}}.pb(),
		"huge index":         plainMessage{Type: raftpb.MsgApp, From: 1, To: 2, Term: 5, Index: 1 << 63}.pb(),
		"snapshot elsewhere": plainMessage{Type: raftpb.MsgApp, From: 1, To: 2, Term: 5, Snapshot: raftpb.EnsureSnapshot(nil)}.pb(),
		"no snapshot":        plainMessage{Type: raftpb.MsgSnap, From: 1, To: 2, Term: 5}.pb(),
	} {
		if _, _, err := nextMessage(appendMessage(nil, 5, nil, m, 0, messageBytes(5, nil, m, 0))); !errors.Is(err, shard.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestOtherMessagesRoundTrip: removals, releases and support share frames with raft's messages.
func TestOtherMessagesRoundTrip(t *testing.T) {
	m := sampleMessages()[0]
	frame := appendMessage(nil, 5, nil, m, 0, messageBytes(5, nil, m, 0))
	frame = appendRemovalNotice(frame, 1<<40, 300, 301)
	frame = appendRemovalInquiry(frame, 6, 7)
	frame = appendRelease(frame, 5, 6, 7)
	frame = appendNumbers(frame, flagSupportRequest, 3, 4)
	frame = appendSupport(frame, supportMessage{incarnation: 3, sentAt: 4, epoch: 5, duration: 6})
	var got []envelope
	for rest := frame; len(rest) > 0; {
		e, r, err := nextMessage(rest)
		if err != nil {
			t.Fatal(err)
		}
		got, rest = append(got, e), r
	}
	if len(got) != 6 || !got[0].isRaft() || slices.ContainsFunc(got[1:], func(e envelope) bool { return e.isRaft() }) {
		t.Fatalf("%+v", got)
	}
	if e := got[1]; e.shard != 1<<40 || e.to != 300 || e.nextAllowed != 301 || e.inquiry {
		t.Errorf("%+v", e)
	}
	if e := got[2]; e.shard != 6 || e.from != 7 || e.nextAllowed != 0 || !e.inquiry {
		t.Errorf("%+v", e)
	}
	if e := got[3]; e.shard != 5 || e.from != 6 || e.released != 7 {
		t.Errorf("%+v", e)
	}
	if got[4].support != (supportMessage{3, 4, 0, 0, false}) || got[5].support != (supportMessage{3, 4, 5, 6, false}) {
		t.Errorf("%+v", got[4:])
	}
	for name, b := range map[string][]byte{
		"released in no term":    appendRelease(nil, 5, 6, 0),
		"support for nobody":     appendSupport(nil, supportMessage{sentAt: 4, duration: 6}),
		"an answer in no epoch":  {5, flagSupportAnswer, 3, 4, 0, 6},
		"removed and not passed": appendRemovalNotice(nil, 5, 7, 7),
		"no replica":             appendRemovalNotice(nil, 5, 0, 7),
		"no shard":               appendRemovalNotice(nil, 0, 6, 7),
		"a huge replica":         appendRemovalNotice(nil, 5, 6, 1<<63),
		"no asking replica":      appendRemovalInquiry(nil, 5, 0),
		"asks for no shard":      appendRemovalInquiry(nil, 0, 5),
		"two flags":              {4, flagRemovalInquiry | flagRemovalNotice, 5, 6, 7},
		"too long":               {4, flagRemovalInquiry, 5, 6, 7},
		"too short":              {2, flagRemovalInquiry, 5},
		"nothing":                {1, flagRemovalNotice},
	} {
		if _, _, err := nextMessage(b); !errors.Is(err, shard.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzMessage(f *testing.F) {
	for _, m := range sampleMessages() {
		f.Add(appendMessage(nil, 5, nil, m, 0, messageBytes(5, nil, m, 0)))
	}
	f.Add(appendDatagram(nil, []byte("note")))
	f.Add(appendRemovalNotice(nil, 300, 7, 1<<40))
	f.Add(appendRemovalInquiry(nil, 300, 7))
	f.Add(appendRelease(nil, 300, 7, 8))
	f.Add(appendSupport(nil, supportMessage{incarnation: 3, sentAt: 1 << 40, epoch: 3 << 32, duration: 1 << 31}))
	f.Fuzz(func(t *testing.T, frame []byte) {
		e, rest, err := nextMessage(frame)
		if err != nil {
			if !errors.Is(err, shard.ErrMalformed) {
				t.Fatal(err)
			}
			return
		}
		if len(rest) >= len(frame) {
			t.Fatal("nothing was consumed")
		}
		// What was decoded is the same after another encoding and decoding.
		var again []byte
		switch {
		case e.datagram != nil:
			again = appendDatagram(nil, e.datagram)
		case e.nextAllowed != 0:
			again = appendRemovalNotice(nil, e.shard, e.to, e.nextAllowed)
		case e.inquiry:
			again = appendRemovalInquiry(nil, e.shard, e.from)
		case e.released != 0:
			again = appendRelease(nil, e.shard, e.from, e.released)
		case e.missed != 0:
			again = appendMissed(nil, e.missed)
		case e.support.incarnation != 0:
			again = appendSupport(nil, e.support)
		default:
			again = appendMessage(nil, e.shard, e.startKey, e.msg, e.promised, messageBytes(e.shard, e.startKey, e.msg, e.promised))
		}
		if !e.isRaft() && e.datagram == nil {
			if len(again) > removalBytesMax {
				t.Fatalf("%d bytes", len(again))
			}
		}
		e2, _, err := nextMessage(again)
		e.bytes, e2.bytes = 0, 0
		if err != nil || !reflect.DeepEqual(e, e2) {
			t.Fatalf("%+v became %+v, error %v", e, e2, err)
		}
	})
}

func FuzzEntry(f *testing.F) {
	f.Add([]byte{entryFormat})
	f.Add(appendOperation([]byte{entryFormat}, &Proposal{Header: []byte("a"), Body: []byte("bc")}))
	f.Add([]byte{2, 1, 1})
	f.Add([]byte{entryFormat, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1})
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) == 0 {
			return
		}
		ops, err := openEntry(data)
		for err == nil && ops.more() {
			_, err = ops.next()
		}
		if err != nil && !errors.Is(err, shard.ErrMalformed) {
			t.Fatal(err)
		}
	})
}

func TestOperationsArePackedAndUnpacked(t *testing.T) {
	data := []byte{entryFormat}
	var want [][]byte
	for _, n := range []int{0, 1, 127, 128, 70_000} {
		p := &Proposal{Header: []byte("h"), Body: bytes.Repeat([]byte("b"), n)}
		data = appendOperation(data, p)
		want = append(want, append([]byte("h"), p.Body...))
		if got := len(appendOperation(nil, p)); got != operationBytes(p) {
			t.Errorf("%d bytes, announced %d", got, operationBytes(p))
		}
	}
	ops, err := openEntry(data)
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range want {
		var op []byte
		if op, err = ops.next(); err != nil || !bytes.Equal(op, w) {
			t.Fatalf("%d bytes, want %d; error %v", len(op), len(w), err)
		}
	}
	if ops.more() {
		t.Error("more operations than were packed")
	}
}

func TestDecodingTakesFewAllocations(t *testing.T) {
	for i, want := range map[int]float64{1: 1, 2: 6} { // a message; with a slice, three entries and their data
		m := sampleMessages()[i]
		frame := appendMessage(nil, 5, nil, m, 0, messageBytes(5, nil, m, 0))
		if got := testing.AllocsPerRun(10, func() { _, _, _ = nextMessage(frame) }); got > want {
			t.Errorf("%v: %v allocations, want %v", m.GetType(), got, want)
		}
	}
}
