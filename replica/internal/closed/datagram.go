package closed

import (
	"encoding/binary"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A datagram consists of a kind, which is one byte, and messages of uvarints.
//
//	Question   shard, revision
//	Answer     shard, that revision, the closed revision (0: refused), version of the epoch, index, term
const (
	Question byte = 48
	Answer   byte = 49
)

const (
	datagramBytesMax = 256 // of raftgroup.Host.SendDatagram
	messageBytesMax  = 6 * binary.MaxVarintLen64
)

// IsDatagram reports whether a datagram with this first byte is for Tracker.ReceiveDatagram.
func IsDatagram(kind byte) bool { return kind == Question || kind == Answer }

// Message is a question or an answer about one shard.
type Message struct {
	Shard    shard.ID
	Asked    shard.Revision
	Revision // of an answer
}

type outgoingDatagram struct {
	target shard.NodeID
	bytes  []byte
}

// send adds a message to the next datagram of its kind for a node.
func (t *Tracker) send(target shard.NodeID, kind byte, m Message) {
	if target == t.cfg.Self {
		t.cfg.Queue.Submit(func() { t.receive(target, kind, m) })
		return
	}
	i := slices.IndexFunc(t.outbox, func(d outgoingDatagram) bool { return d.target == target && d.bytes[0] == kind })
	if i < 0 {
		i, t.outbox = len(t.outbox), append(t.outbox, outgoingDatagram{target, []byte{kind}})
	}
	d := &t.outbox[i]
	if len(d.bytes)+messageBytesMax > datagramBytesMax {
		t.sendDatagram(d)
		d.bytes = d.bytes[:1]
	}
	d.bytes = AppendMessage(d.bytes, m)
	t.settleLater()
}

func (t *Tracker) flush() {
	for i := range t.outbox {
		t.sendDatagram(&t.outbox[i])
	}
	t.outbox = t.outbox[:0]
}

// sendDatagram vouches for the leaders that are asked, which may spare them a roll call.
func (t *Tracker) sendDatagram(d *outgoingDatagram) {
	if d.bytes[0] == Question {
		t.cfg.Vouch(d.target)
	}
	t.cfg.SendDatagram(d.target, d.bytes)
}

// AppendMessage appends to a datagram that has its kind.
func AppendMessage(datagram []byte, m Message) []byte {
	datagram = codec.AppendUvarints(datagram, uint64(m.Shard), uint64(m.Asked))
	if datagram[0] == Question {
		return datagram
	}
	return codec.AppendUvarints(datagram, uint64(m.UpTo), m.EpochVersion, m.Position.Index, m.Position.Term)
}

// DecodeDatagram returns the messages of a datagram. Its first byte is their kind.
func DecodeDatagram(datagram []byte) (messages []Message, err error) {
	r := codec.NewReader(datagram)
	kind := r.Format(Question, Answer)
	for r.Err() == nil && r.Len() > 0 {
		m := Message{Shard: shard.ID(r.Uvarint()), Asked: shard.Revision(r.Uvarint())}
		if kind == Answer {
			m.UpTo, m.EpochVersion = shard.Revision(r.Uvarint()), r.Uvarint()
			m.Position.Index, m.Position.Term = r.Uvarint(), r.Uvarint()
		}
		if revision := max(m.Asked, m.UpTo); revision > shard.MaxRevision {
			r.Fail("a closed revision of %d", revision)
		}
		messages = append(messages, m)
	}
	return messages, r.Done()
}
