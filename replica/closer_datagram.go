package replica

import (
	"encoding/binary"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A datagram of a closer consists of a kind, which is one byte, and messages of uvarints.
//
//	close    shard, revision
//	closed   shard, that revision; the closure: revision (0: refused), version of the epoch, index, term
const (
	datagramClose  byte = 48
	datagramClosed byte = 49
)

const (
	datagramBytesMax     = 256 // of raftgroup.Host.SendDatagram
	closeMessageBytesMax = 6 * binary.MaxVarintLen64
)

// IsCloseDatagram reports whether a datagram with this first byte is for Closer.ReceiveDatagram.
func IsCloseDatagram(kind byte) bool { return kind == datagramClose || kind == datagramClosed }

type closeMessage struct {
	shard shard.ID
	asked shard.Revision
	closure
}

type outgoingDatagram struct {
	target shard.NodeID
	bytes  []byte
}

// send adds a message to the next datagram of its kind for a node.
func (c *Closer) send(target shard.NodeID, kind byte, m closeMessage) {
	if target == c.store.cfg.Node {
		c.queue.Submit(func() { c.receive(target, kind, m) })
		return
	}
	i := slices.IndexFunc(c.outbox, func(d outgoingDatagram) bool { return d.target == target && d.bytes[0] == kind })
	if i < 0 {
		i, c.outbox = len(c.outbox), append(c.outbox, outgoingDatagram{target, []byte{kind}})
	}
	d := &c.outbox[i]
	if len(d.bytes)+closeMessageBytesMax > datagramBytesMax {
		c.sendDatagram(d)
		d.bytes = d.bytes[:1]
	}
	d.bytes = appendCloseMessage(d.bytes, m)
	c.settleLater()
}

func (c *Closer) flush() {
	for i := range c.outbox {
		c.sendDatagram(&c.outbox[i])
	}
	c.outbox = c.outbox[:0]
}

// sendDatagram vouches for the leaders that are asked, which may spare them a roll call.
func (c *Closer) sendDatagram(d *outgoingDatagram) {
	if d.bytes[0] == datagramClose {
		c.store.cfg.Vouch(d.target)
	}
	c.store.cfg.SendDatagram(d.target, d.bytes)
}

// appendCloseMessage appends to a datagram that has its kind.
func appendCloseMessage(datagram []byte, m closeMessage) []byte {
	datagram = codec.AppendUvarints(datagram, uint64(m.shard), uint64(m.asked))
	if datagram[0] == datagramClose {
		return datagram
	}
	return codec.AppendUvarints(datagram, uint64(m.revision), m.epochVersion, m.position.Index, m.position.Term)
}

func decodeCloseDatagram(datagram []byte) (messages []closeMessage, err error) {
	r := codec.NewReader(datagram)
	kind := r.Format(datagramClose, datagramClosed)
	for r.Err() == nil && r.Len() > 0 {
		m := closeMessage{shard: shard.ID(r.Uvarint()), asked: shard.Revision(r.Uvarint())}
		if kind == datagramClosed {
			m.revision, m.epochVersion = shard.Revision(r.Uvarint()), r.Uvarint()
			m.position.Index, m.position.Term = r.Uvarint(), r.Uvarint()
		}
		if revision := max(m.asked, m.revision); revision > shard.MaxRevision {
			r.Fail("a closure up to revision %d", revision)
		}
		messages = append(messages, m)
	}
	return messages, r.Done()
}
