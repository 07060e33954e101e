package raftgroup

import (
	"encoding/hex"
	"errors"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/entrycompression"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// lastEntry returns the data of the last entry of shard 5.
func (n *testNode) lastEntry() []byte {
	n.c.t.Helper()
	log := n.group(5).log
	last, _ := log.LastIndex()
	entries, err := log.Entries(last, last+1, 0)
	if err != nil {
		n.c.t.Fatal(err)
	}
	return entries[0].Data
}

func TestEntriesAreCompressed(t *testing.T) {
	c, value := newWrittenCluster(t, 70, 3), strings.Repeat("v", 4000)
	l := c.waitLeader(5)
	logBytes := l.group(5).log.Bytes()
	c.put(5, "after="+value)
	if counted := l.group(5).log.Bytes() - logBytes; counted < int64(len(value)) {
		t.Errorf("the entry counts as %d bytes of the log", counted)
	}
	c.mustAgree(5)
	for _, n := range c.nodes {
		if stored := len(n.lastEntry()); stored > len(value)/10 {
			t.Errorf("node %d has stored %d bytes", n.id, stored)
		}
	}
	c.crashAndStart()
	c.mustRead(5, "after", value)
	c.mustAgree(5)
}

func TestUrgentEntryIsNotCompressed(t *testing.T) {
	c, l, _ := waitingAt(t, 71)
	l.propose(5, "k="+strings.Repeat("v", 4000))
	c.until("both are applied", l.propose(5, "version").done)
	if data := l.lastEntry(); len(data) < 4000 || l.group(5).mayWait(plainEntry{Data: data}.pb()) {
		t.Errorf("an urgent entry has %d bytes, or may wait", len(data))
	}
}

// Many entries are committed at once, and are tiny until they are decoded.
func TestRoundAppliesABoundedNumberOfDecodedBytes(t *testing.T) {
	const entries, valueBytes = 30, 600 << 10
	c, l, _ := waitingAt(t, 72)
	most := 0
	for _, n := range c.nodes {
		applies := n.machine(5).applies
		n.machine(5).ended = func(m *testMachine) { applies, most = m.applies, max(most, m.applies-applies) }
	}
	var last *outcome
	for range entries {
		last = l.propose(5, "k="+strings.Repeat("v", valueBytes))
	}
	c.until("all are applied", last.done)
	c.mustAgree(5)
	if want := committedBytesMax / valueBytes; most != want || last.err != nil {
		t.Errorf("up to %d entries in a round, want %d; %v", most, want, last.err)
	}
}

func TestDamagedEntryIsNotAppended(t *testing.T) {
	data, _ := new(entrycompression.Compressor).Compress(appendOperation([]byte{entryFormat}, &Proposal{Body: make([]byte, 2000)}))
	m := plainMessage{Type: raftpb.MsgApp, From: 1, To: 2, Term: 2, LogTerm: 2, Index: 10,
		Entries: []*raftpb.Entry{plainEntry{Term: 2, Index: 11, Data: data}.pb()}}.pb()
	receive := func() error {
		_, _, err := nextMessage(appendMessage(nil, 5, nil, m, 0, messageBytes(5, nil, m, 0)))
		return err
	}
	if err := receive(); err != nil {
		t.Fatal(err)
	}
	data[len(data)-1]++
	_, opened := openEntry(data)
	if received := receive(); !errors.Is(received, shard.ErrMalformed) || !errors.Is(opened, shard.ErrMalformed) {
		t.Errorf("received with %v, and opened with %v", received, opened)
	}
}

// The sample is decoded and not encoded, because another encoder may choose another block.
func TestFormatOfCompressedEntries(t *testing.T) {
	s := goldentest.NewSamples(t, "v14_compressed_entry", *update)
	data, err := hex.DecodeString("0274aa9baad30f1001d00f616211021900c206")
	if err != nil {
		t.Fatal(err)
	}
	ops, err := openEntry(s.Bytes("an operation of 2,000 bytes", data))
	if err != nil {
		t.Fatal(err)
	}
	if op, err := ops.next(); err != nil || string(op) != strings.Repeat("ab", 1000) || ops.more() {
		t.Errorf("decoded %q, %v", op, err)
	}
	s.Text("the longest decoded entry", "%d", entrycompression.DecodedBytesMax)
	s.Check()
}
