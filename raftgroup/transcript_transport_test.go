package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// tracedTransport decodes each message for the trace, and delivers it after tracedLatency. The messages that a step
// sends to a node share a frame, as they do on a busy TCP connection.
type tracedTransport struct {
	trace *trace
	n     *testNode
}

// SendUrgent is Send: nothing queues.
func (t *tracedTransport) SendUrgent(to shard.NodeID, size int, encode func([]byte) []byte) bool {
	return t.Send(to, size, encode)
}

func (t *tracedTransport) Send(to shard.NodeID, _ int, encode func([]byte) []byte) bool {
	c, message := t.n.c, encode(nil)
	peer, cut := c.node(to), c.cut[[2]shard.NodeID{t.n.id, to}]
	verb := fmt.Sprintf("send to n%d", to)
	if peer.host == nil || cut {
		verb = fmt.Sprintf("send to (n%d)", to)
	}
	t.trace.look(t.n)
	e := t.trace.event(t.n, verb)
	if e.frame == nil && peer.host != nil && !cut {
		t.later(peer, func(h *Host) error { return h.Receive(t.n.id, e.frame) })
	}
	e.frame = append(e.frame, message...)
	if kind, text := t.describe(message); slices.Contains(t.trace.hidden, kind) {
		t.trace.omitted[kind]++
	} else {
		e.details = append(e.details, text)
	}
	return peer.host != nil
}

// later calls the host of a node after tracedLatency, unless the node has stopped.
func (t *tracedTransport) later(n *testNode, call func(*Host) error) {
	n.c.env.After(tracedLatency, func() {
		if n.host == nil {
			return
		}
		if err := call(n.host); err != nil {
			n.c.t.Errorf("node %d: %v", n.id, err)
		}
	})
}

// breakConnections tells the other nodes that a node has crashed, as TCP does: their connections end, and the next
// attempt to connect is refused.
func (t *trace) breakConnections(crashed *testNode) {
	for _, n := range t.c.nodes {
		(&tracedTransport{t, crashed}).later(n, func(h *Host) error {
			t.note(n, "cannot connect", fmt.Sprintf("to n%d", crashed.id))
			h.PeerUnreachable(crashed.id)
			h.PeerRefused(crashed.id)
			return nil
		})
	}
}

func (t *tracedTransport) SendSnapshot(to shard.NodeID, open func() (OutgoingSnapshot, error), done func(error)) {
	t.trace.note(t.n, "queue snapshot", fmt.Sprintf("for n%d", to))
	t.n.env.Submit(func() {
		s, err := open()
		if err != nil {
			done(err)
			return
		}
		defer s.Chunks.Close()
		verb := fmt.Sprintf("stream to n%d", to)
		_, header := t.describe(s.Header)
		t.trace.note(t.n, verb, header)
		var chunks [][]byte
		for chunk, err := s.Chunks.Next(); err != io.EOF; chunk, err = s.Chunks.Next() {
			if err != nil {
				done(err)
				return
			}
			chunks = append(chunks, bytes.Clone(chunk))
		}
		t.trace.note(t.n, verb, fmt.Sprintf("%d chunks", len(chunks)))
		t.later(t.n.c.node(to), func(h *Host) error {
			sink, err := h.ReceiveSnapshot(t.n.id, s.Header, s.Large)
			if err != nil {
				return err
			}
			for _, chunk := range chunks {
				err = errors.Join(err, sink.Add(chunk))
			}
			t.later(t.n, func(*Host) error {
				t.trace.note(t.n, "end stream", fmt.Sprintf("n%d has received the snapshot", to))
				done(nil)
				return nil
			})
			return errors.Join(err, sink.Finish())
		})
	})
}

// describe decodes a message. kind is its name for the command "hide".
func (t *tracedTransport) describe(message []byte) (kind, text string) {
	e, _, err := nextMessage(message)
	lease := time.Duration(e.support.duration).Milliseconds()
	switch {
	case err != nil:
		t.n.c.t.Errorf("an own message does not decode: %v", err)
	case e.isRaft():
		return "", fmt.Sprintf("s%d %s", e.shard, describeRaft(&e))
	case e.support.incarnation != 0 && e.support.epoch == 0:
		return "support", fmt.Sprintf("support request: lease=%dms", lease)
	case e.support.incarnation != 0:
		return "support", fmt.Sprintf("support granted: lease=%dms epoch=%s", lease, describeEpoch(e.support.epoch))
	case e.rollCall.Kind == rollcall.KindCall, e.rollCall.Kind == rollcall.KindAnswer:
		m := e.rollCall
		text = fmt.Sprintf("roll call %d: revision=%d epoch=%s", m.Number, m.Revision, describeEpoch(m.Epoch))
		if m.Kind == rollcall.KindAnswer {
			text = "answer to " + text
		}
		return "", text
	case e.missed != 0:
		return "", fmt.Sprintf("suspicion: I miss n%d", e.missed)
	case e.released != 0:
		return "", fmt.Sprintf("s%d release: I no longer lead term %d", e.shard, e.released)
	case e.inquiry:
		return "inquiries", fmt.Sprintf("s%d inquiry: was my replica removed?", e.shard)
	case e.nextAllowed != 0:
		return "", fmt.Sprintf("s%d notice: your replica was removed", e.shard)
	}
	return "", fmt.Sprintf("%+v", e)
}

// describeRaft prints the fields that a message of its type uses.
func describeRaft(e *envelope) string {
	m := e.msg
	text := fmt.Sprintf("%v term=%d", m.GetType(), m.GetTerm())
	switch m.GetType() {
	case raftpb.MsgApp:
		text += fmt.Sprintf(" prev=%d commit=%d", m.GetIndex(), m.GetCommit())
		for _, entry := range m.Entries {
			text += " " + describeEntry(entry)
		}
	case raftpb.MsgAppResp:
		text += fmt.Sprintf(" index=%d", m.GetIndex())
		if m.GetReject() {
			text += fmt.Sprintf(" last=%d", m.GetRejectHint())
		}
	case raftpb.MsgHeartbeat:
		text += fmt.Sprintf(" commit=%d", m.GetCommit())
	case raftpb.MsgPreVote, raftpb.MsgVote:
		text += fmt.Sprintf(" last=%d", m.GetIndex())
	case raftpb.MsgSnap:
		text += fmt.Sprintf(" index=%d voters=%v", m.Snapshot.Metadata.GetIndex(), m.Snapshot.Metadata.ConfState.Voters)
	}
	if m.GetReject() {
		text += " rejected"
	}
	if e.promised != 0 {
		text += " promise=" + describeEpoch(e.promised)
	}
	if m.GetType() == raftpb.MsgHeartbeat || m.GetType() == raftpb.MsgHeartbeatResp {
		switch len(m.Context) {
		case 0: // an ordinary one
		case raftContextBytes:
			text += " (ReadIndex)"
		default:
			text += " (before sleep)"
		}
	}
	return text
}

func describeEntry(e *raftpb.Entry) string {
	var ops []string
	note := func(_ uint64, op []byte) error {
		ops = append(ops, string(op))
		return nil
	}
	if err := walkEntry(e, note, note); err != nil {
		return err.Error()
	}
	if ops == nil {
		ops = []string{"empty"}
	}
	return fmt.Sprintf("[%d: %s]", e.GetIndex(), strings.Join(ops, " "))
}

// describeEpoch prints an epoch of support as the incarnation of the node that grants it, and its number there.
func describeEpoch(epoch uint64) string {
	return fmt.Sprintf("%d.%d", epoch/epochsPerIncarnation, epoch%epochsPerIncarnation)
}
