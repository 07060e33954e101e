package raftgroup

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/entrycompression"
)

// A frame between nodes is a concatenation of messages, each preceded by its length. Messages are
// not encoded as raftpb but by hand, into the transport's buffer: they have no field that a group
// cannot use, they cannot nest, and their entries are contiguous by construction.
//
//	length    uvarint, of what follows
//	flags     byte: flagStartKey, or one of these alone:
//	          flagDatagram: the datagram's bytes follow instead
//	          flagRemovalNotice: shard, removed replica, lowest replica that may follow it
//	          flagRemovalInquiry: shard, replica that asks whether it was removed
//	          flagSupportRequest: incarnation of the sender, time at the sender; it is only decoded
//	          flagLeaseRequest: the same and a lease (support.go)
//	          flagMissed: a node that the sender misses (failover.go)
//	          flagSupportAnswer: incarnation and time of the request, epoch, lease
//	          flagSupportAnswer with flagDisturbed: the same (step_down.go)
//	          flagRollCall: a rollcall.Message: kind, incarnation, number, revision, epoch
//	          flagRelease: shard, replica that does not lead any more, the last term in which it led
//	shard, from replica, to replica   uvarints
//	start key length and bytes, if flagged: of appends that probe, and of snapshots
//	type      byte, raftpb's number
//	fields    byte: which of the optional fields follow; reject
//	term, log term, index, commit, reject hint   uvarints; votes have the sender's applied index
//	          and its term in the last two (membership.go), and appends have in the last one
//	          the index up to which all replicas have the log (log.go); from cluster version 15 on,
//	          snapshots have their size there, or 0 (snapshot_limits.go)
//	context   length and bytes
//	promise   epoch (lease.go)
//	entries   count, then type byte, term, data length and data of each;
//	          the first one's index is index+1
//	snapshot  index, term, and four lists: voters, outgoing, learners, learners next

const (
	flagStartKey       byte = 1
	flagDatagram       byte = 2
	flagRemovalNotice  byte = 4
	flagRemovalInquiry byte = 8
	flagSupportRequest byte = 16
	flagSupportAnswer  byte = 32
	flagRelease        byte = 64
	flagDisturbed      byte = 128
	flagLeaseRequest   byte = flagSupportRequest | 128
	flagMissed         byte = flagSupportRequest | flagSupportAnswer
	flagRollCall       byte = flagSupportRequest | flagRelease

	fieldReject   byte = 1
	fieldContext  byte = 2
	fieldEntries  byte = 4
	fieldSnapshot byte = 8
	fieldPromise  byte = 16
	fieldsAll          = fieldReject | fieldContext | fieldEntries | fieldSnapshot | fieldPromise

	// messageOverhead is the memory that a message takes in a mailbox, besides its entries.
	messageOverhead = 384
	// contextBytesMax bounds a message's context. No release sends more than 24 bytes.
	contextBytesMax  = 64
	datagramBytesMax = 256
	// membersMax bounds each list of a configuration.
	membersMax = 64
	// positionMax bounds indexes, terms and replica IDs, so that arithmetic on them cannot
	// overflow.
	positionMax = 1 << 62
	// lengthBytesMax is the most that the length before a message takes.
	lengthBytesMax = 5
	// removalBytesMax is the most that a removal notice or inquiry takes, with its length.
	removalBytesMax  = lengthBytesMax + 1 + 3*10
	releaseBytesMax  = removalBytesMax
	supportBytesMax  = removalBytesMax
	rollCallBytesMax = lengthBytesMax + 2 + 4*10
)

// envelope is a message with its addresses. It is one of raft's messages, a datagram, a removal
// notice or a removal inquiry.
type envelope struct {
	shard    shard.ID
	from, to shard.ReplicaID
	startKey []byte
	datagram []byte // nil if it is none; aliases the frame
	// nextAllowed is not 0 in a notice that replica to was removed. It is the lowest ID that may
	// follow that replica on its node.
	nextAllowed shard.ReplicaID
	inquiry     bool // replica from asks whether it was removed
	// released is not 0 if replica from does not lead any more: the last term in which it led.
	released uint64
	support  supportMessage
	rollCall rollcall.Message
	missed   shard.NodeID    // not 0 if the sender misses that node
	promised uint64          // the epoch of the sender's promise, or 0
	msg      *raftpb.Message // nil if it is none of raft's
	bytes    int64           // of memory, for the host's budget
}

// supportMessage is a request for support, or an answer to one (support.go).
type supportMessage struct {
	incarnation uint64 // of the node that asks; 0: the envelope has something else
	sentAt      uint64 // by the clock of the node that asks
	epoch       uint64 // of an answer; 0 in a request
	duration    uint64 // of the lease, in nanoseconds; 0 in a request for the longest
	disturbed   bool   // of an answer: its sender is; see step_down.go
}

func (e *envelope) isRaft() bool { return e.msg != nil }

// mayTravel reports whether messages of a type are accepted from the network. Forwarded proposals
// and transfers are not used. MsgReadIndex and its response must not be accepted: a successor
// would confirm the reads of a deposed leader.
func mayTravel(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp,
		raftpb.MsgPreVote, raftpb.MsgPreVoteResp, raftpb.MsgSnap,
		raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgTimeoutNow:
		return true
	}
	return false
}

func uvarintsBytes(values ...uint64) (n int) {
	for _, v := range values {
		n += codec.UvarintLen(v)
	}
	return n
}

// fieldBytes returns the encoded size of a field of n bytes with its length.
func fieldBytes(n int) int { return codec.UvarintLen(uint64(n)) + n }

// messageBytes returns the encoded size of m without its length. startKey may be empty.
func messageBytes(id shard.ID, startKey []byte, m *raftpb.Message, promised uint64) int {
	n := 3 + uvarintsBytes(uint64(id), m.GetFrom(), m.GetTo(), m.GetTerm(),
		m.GetLogTerm(), m.GetIndex(), m.GetCommit(), m.GetRejectHint())
	if len(startKey) > 0 {
		n += fieldBytes(len(startKey))
	}
	if len(m.Context) > 0 {
		n += fieldBytes(len(m.Context))
	}
	if promised != 0 {
		n += codec.UvarintLen(promised)
	}
	if len(m.Entries) > 0 {
		n += codec.UvarintLen(uint64(len(m.Entries)))
		for i := range m.Entries {
			e := m.Entries[i]
			n += 1 + codec.UvarintLen(e.GetTerm()) + fieldBytes(len(e.Data))
		}
	}
	if m.Snapshot != nil {
		md := m.Snapshot.Metadata
		n += uvarintsBytes(md.GetIndex(), md.GetTerm())
		for _, list := range confLists(md.ConfState) {
			n += codec.UvarintLen(uint64(len(*list))) + uvarintsBytes(*list...)
		}
	}
	return n
}

func confLists(cs *raftpb.ConfState) [4]*[]uint64 {
	return [4]*[]uint64{&cs.Voters, &cs.VotersOutgoing, &cs.Learners, &cs.LearnersNext}
}

// appendMessage appends m with its length. size must be its messageBytes.
func appendMessage(b []byte, id shard.ID, startKey []byte, m *raftpb.Message, promised uint64, size int) []byte {
	b = binary.AppendUvarint(b, uint64(size))
	var flags byte
	if len(startKey) > 0 {
		flags = flagStartKey
	}
	b = append(b, flags)
	b = codec.AppendUvarints(b, uint64(id), m.GetFrom(), m.GetTo())
	if len(startKey) > 0 {
		b = codec.AppendBytes(b, startKey)
	}
	var fields byte
	if m.GetReject() {
		fields |= fieldReject
	}
	if len(m.Context) > 0 {
		fields |= fieldContext
	}
	if len(m.Entries) > 0 {
		fields |= fieldEntries
	}
	if m.Snapshot != nil {
		fields |= fieldSnapshot
	}
	if promised != 0 {
		fields |= fieldPromise
	}
	b = append(b, byte(m.GetType()), fields)
	b = codec.AppendUvarints(b, m.GetTerm(), m.GetLogTerm(), m.GetIndex(), m.GetCommit(), m.GetRejectHint())
	if len(m.Context) > 0 {
		b = codec.AppendBytes(b, m.Context)
	}
	if promised != 0 {
		b = binary.AppendUvarint(b, promised)
	}
	if len(m.Entries) > 0 {
		b = binary.AppendUvarint(b, uint64(len(m.Entries)))
		for i := range m.Entries {
			e := m.Entries[i]
			b = append(b, byte(e.GetType()))
			b = binary.AppendUvarint(b, e.GetTerm())
			b = codec.AppendBytes(b, e.Data)
		}
	}
	if m.Snapshot != nil {
		md := m.Snapshot.Metadata
		b = codec.AppendUvarints(b, md.GetIndex(), md.GetTerm())
		for _, list := range confLists(md.ConfState) {
			b = binary.AppendUvarint(b, uint64(len(*list)))
			b = codec.AppendUvarints(b, *list...)
		}
	}
	return b
}

// appendDatagram appends a datagram with its length.
func appendDatagram(b, datagram []byte) []byte {
	b = binary.AppendUvarint(b, uint64(1+len(datagram)))
	b = append(b, flagDatagram)
	return append(b, datagram...)
}

// appendRemovalNotice appends, with its length, the notice that a replica was removed.
func appendRemovalNotice(b []byte, id shard.ID, replica, nextAllowed shard.ReplicaID) []byte {
	return appendNumbers(b, flagRemovalNotice, uint64(id), uint64(replica), uint64(nextAllowed))
}

// appendRemovalInquiry appends, with its length, a replica's question whether it was removed.
func appendRemovalInquiry(b []byte, id shard.ID, replica shard.ReplicaID) []byte {
	return appendNumbers(b, flagRemovalInquiry, uint64(id), uint64(replica))
}

// appendRelease appends, with its length, the message that a replica does not lead any more in a term.
func appendRelease(b []byte, id shard.ID, replica shard.ReplicaID, term uint64) []byte {
	return appendNumbers(b, flagRelease, uint64(id), uint64(replica), term)
}

// appendSupport appends, with its length, a request for support, or an answer.
func appendSupport(b []byte, m supportMessage) []byte {
	if m.epoch == 0 {
		return appendNumbers(b, flagLeaseRequest, m.incarnation, m.sentAt, m.duration)
	}
	flags := flagSupportAnswer
	if m.disturbed {
		flags |= flagDisturbed
	}
	return appendNumbers(b, flags, m.incarnation, m.sentAt, m.epoch, m.duration)
}

// appendMissed appends, with its length, the message that the sender misses a node.
func appendMissed(b []byte, node shard.NodeID) []byte {
	return appendNumbers(b, flagMissed, uint64(node))
}

// appendRollCall appends, with its length, a roll call or an answer.
func appendRollCall(b []byte, m rollcall.Message) []byte {
	return appendNumbers(b, flagRollCall, uint64(m.Kind), m.Incarnation, m.Number, uint64(m.Revision), m.Epoch)
}

func appendNumbers(b []byte, flag byte, values ...uint64) []byte {
	b = binary.AppendUvarint(b, uint64(1+uvarintsBytes(values...)))
	return codec.AppendUvarints(append(b, flag), values...)
}

// WalkFrame calls each for every message of raft in a frame, in their order, and skips the other messages. It lets a
// Transport inspect what it carries. Errors wrap shard.ErrMalformed.
func WalkFrame(frame []byte, each func(id shard.ID, m *raftpb.Message)) error {
	for len(frame) > 0 {
		e, rest, err := nextMessage(frame)
		if err != nil {
			return err
		}
		if e.isRaft() {
			each(e.shard, e.msg)
		}
		frame = rest
	}
	return nil
}

// nextMessage decodes the first message of a frame, and returns the rest of the frame. Only a
// datagram shares memory with the frame. Errors wrap shard.ErrMalformed.
func nextMessage(frame []byte) (e envelope, rest []byte, err error) {
	f := codec.NewReader(frame)
	r := messageReader{codec.NewReader(f.Bytes())}
	if rest, err = f.Rest(), f.Err(); err == nil {
		r.envelope(&e)
		err = r.Done()
	}
	if err != nil {
		return e, rest, fmt.Errorf("raft message: %w", err)
	}
	return e, rest, nil
}

// messageReader reads one message.
type messageReader struct{ codec.Reader }

// position reads an index or a term.
func (r *messageReader) position() uint64 {
	v := r.Uvarint()
	if v >= positionMax {
		r.Fail("index or term %d", v)
		return 0
	}
	return v
}

// copyBytes reads a field of at most limit bytes.
func (r *messageReader) copyBytes(limit int) []byte {
	v := r.Bytes()
	if len(v) > limit {
		r.Fail("field of %d bytes, the limit is %d", len(v), limit)
		return nil
	}
	return append([]byte(nil), v...)
}

func (r *messageReader) envelope(e *envelope) {
	flags := r.Byte()
	switch flags {
	case flagDatagram:
		if r.Len() == 0 || r.Len() > datagramBytesMax {
			r.Fail("a datagram of %d bytes", r.Len())
		}
		e.datagram = r.Rest()
		return
	case flagRemovalNotice, flagRemovalInquiry:
		r.removal(e, flags == flagRemovalInquiry)
		return
	case flagRelease:
		e.shard, e.from, e.released = shard.ID(r.Uvarint()), shard.ReplicaID(r.Uvarint()), r.position()
		if e.shard == 0 || e.from == 0 || e.released == 0 {
			r.Fail("release by replica %d of shard %d in term %d", e.from, e.shard, e.released)
		}
		return
	case flagRollCall:
		m := rollcall.Message{Kind: rollcall.Kind(r.Byte()), Incarnation: r.position(), Number: r.position(),
			Revision: shard.Revision(r.Uvarint()), Epoch: r.position()}
		if !m.IsValid() {
			r.Fail("roll call %+v", m)
		}
		e.rollCall = m
		return
	case flagMissed:
		if e.missed = shard.NodeID(r.Uvarint()); e.missed == 0 {
			r.Fail("node 0 is missed")
		}
		return
	case flagLeaseRequest:
		e.support = supportMessage{incarnation: r.position(), sentAt: r.position(), duration: r.position()}
		if e.support.incarnation == 0 || e.support.duration == 0 {
			r.Fail("support %+v", e.support)
		}
		return
	case flagSupportRequest, flagSupportAnswer, flagSupportAnswer | flagDisturbed:
		e.support = supportMessage{incarnation: r.position(), sentAt: r.position(), disturbed: flags&flagDisturbed != 0}
		if flags != flagSupportRequest {
			e.support.epoch, e.support.duration = r.position(), r.position()
		}
		if e.support.incarnation == 0 || (flags != flagSupportRequest && e.support.epoch == 0) {
			r.Fail("support %+v", e.support)
		}
		return
	}
	if flags&^flagStartKey != 0 {
		r.Fail("flags %#x", flags)
	}
	e.shard = shard.ID(r.Uvarint())
	e.from = shard.ReplicaID(r.Uvarint())
	e.to = shard.ReplicaID(r.Uvarint())
	if e.shard == 0 || e.from == 0 || e.to == 0 || e.from == e.to ||
		uint64(e.from) >= positionMax || uint64(e.to) >= positionMax {
		r.Fail("from replica %d to replica %d of shard %d", e.from, e.to, e.shard)
	}
	if flags&flagStartKey != 0 {
		e.startKey = r.copyBytes(shard.KeyBytesMax + 1)
	}
	kind := raftpb.MessageType(r.Byte())
	if !mayTravel(kind) {
		r.Fail("type %d does not travel", kind)
	}
	fields := r.Byte()
	if fields&^fieldsAll != 0 {
		r.Fail("fields %#x", fields)
	}
	m := newMessage(messageFields{kind: kind, from: uint64(e.from), to: uint64(e.to), reject: fields&fieldReject != 0,
		term: r.position(), logTerm: r.position(), index: r.position(), commit: r.position(), rejectHint: r.position()})
	if m.GetTerm() == 0 {
		r.Fail("term 0") // raft would take it for a local message
	}
	e.msg, e.bytes = m, messageOverhead
	if fields&fieldContext != 0 {
		m.Context = r.copyBytes(contextBytesMax)
	}
	if fields&fieldPromise != 0 {
		e.promised = r.position()
	}
	if fields&fieldEntries != 0 {
		if kind != raftpb.MsgApp {
			r.Fail("entries in a message of type %d", kind)
		}
		e.bytes += r.entries(m)
	}
	if (fields&fieldSnapshot != 0) != (kind == raftpb.MsgSnap) {
		r.Fail("snapshot and type %d", kind)
	}
	if fields&fieldSnapshot != 0 && r.Err() == nil {
		r.snapshot(m)
	}
}

func (r *messageReader) removal(e *envelope, inquiry bool) {
	e.shard, e.inquiry = shard.ID(r.Uvarint()), inquiry
	replica := shard.ReplicaID(r.Uvarint())
	if inquiry {
		e.from = replica
	} else {
		e.to, e.nextAllowed = replica, shard.ReplicaID(r.Uvarint())
	}
	if e.shard == 0 || replica == 0 || uint64(max(replica, e.nextAllowed)) >= positionMax || !inquiry && e.nextAllowed <= replica {
		r.Fail("removal of replica %d of shard %d, followed by %d", replica, e.shard, e.nextAllowed)
	}
}

// entries copies all data into one piece of memory, and returns its size.
func (r *messageReader) entries(m *raftpb.Message) int64 {
	n := r.Uvarint()
	if n == 0 || n > uint64(r.Len()/3) { // an entry has at least three bytes
		r.Fail("%d entries in %d bytes", n, r.Len())
		return 0
	}
	entries := make([]*raftpb.Entry, 0, min(n, 1024))
	total, term := 0, m.GetLogTerm()
	for i := range n {
		e := storage.NewEntry(raftpb.EntryType(r.Byte()), r.position(), m.GetIndex()+1+i, r.Bytes())
		known := e.GetType() == raftpb.EntryNormal || e.GetType() == raftpb.EntryConfChangeV2
		if !known || e.GetTerm() < term || e.GetTerm() > m.GetTerm() {
			r.Fail("entry of type %d and term %d", e.GetType(), e.GetTerm())
		}
		if e.GetType() == raftpb.EntryNormal && entrycompression.IsCompressed(e.Data) {
			// The leader sends it again, whereas a damaged entry in the log would stop the replica.
			if err := entrycompression.Check(e.Data); err != nil {
				r.Fail("compressed entry: %v", err)
			}
		}
		if r.Err() != nil {
			return 0
		}
		term = e.GetTerm()
		total += len(e.Data)
		entries = append(entries, e)
	}
	arena := make([]byte, 0, total)
	for i := range entries {
		if e := entries[i]; len(e.Data) > 0 {
			at := len(arena)
			arena = append(arena, e.Data...)
			e.Data = arena[at:len(arena):len(arena)]
		} else {
			e.Data = nil
		}
	}
	m.Entries = entries
	return int64(total) + storage.EntryOverhead*int64(len(entries))
}

func (r *messageReader) snapshot(m *raftpb.Message) {
	s := raftpb.EnsureSnapshot(nil)
	s.Metadata.Index, s.Metadata.Term = new(r.position()), new(r.position())
	for _, list := range confLists(s.Metadata.ConfState) {
		n := r.Uvarint()
		if n > membersMax {
			r.Fail("%d members", n)
			return
		}
		for range n {
			*list = append(*list, r.Uvarint())
		}
	}
	if s.Metadata.GetIndex() == 0 || s.Metadata.GetTerm() == 0 || s.Metadata.GetTerm() > m.GetTerm() {
		r.Fail("snapshot at index %d and term %d", s.Metadata.GetIndex(), s.Metadata.GetTerm())
	}
	m.Snapshot = s
}

// messageFields are the numbers of a message. In raft's messages and entries these are pointers, and raft keeps the
// pointers that it is given: an answer points to the sender's ID in the request, and its log, its messages and
// storage.Log share their entries.
//
// Invariant: a message or an entry that raft has got never changes, and so its memory is not used for another one. A
// message of a Ready belongs to the group, which may let one of its fields point elsewhere, but writes through none.
type messageFields struct {
	kind                               raftpb.MessageType
	reject                             bool
	from, to, term                     uint64
	logTerm, index, commit, rejectHint uint64
}

// newMessage returns a message. It takes one allocation, and not one for each field.
func newMessage(fields messageFields) *raftpb.Message {
	memory := &struct {
		raftpb.Message
		fields messageFields
	}{fields: fields}
	m, f := &memory.Message, &memory.fields
	m.Type, m.Reject, m.From, m.To, m.Term = &f.kind, &f.reject, &f.from, &f.to, &f.term
	m.LogTerm, m.Index, m.Commit, m.RejectHint = &f.logTerm, &f.index, &f.commit, &f.rejectHint
	return m
}
