package revision

import (
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// DatagramSender sends a small message to another node. The message may be lost.
// *raftgroup.Host implements it.
type DatagramSender interface {
	SendDatagram(target shard.NodeID, datagram []byte) bool
}

// Requests to other nodes are sent as datagrams among the messages of the raft groups. Under load
// they share the frames of those. A datagram consists of a kind, which is one byte, and
// uvarints. The first one is the number of the client's request, the others are:
//
//	allocate             number of revisions
//	allocate vouched     the same, and the epoch of a voucher (package rollcall)
//	allocated            first revision, 0 if refused; nodes send it only to refuse
//	allocated with end   the same, and the last end of a lease (lease_ends.go)
const (
	datagramAllocate         byte = 1
	datagramAllocated        byte = 2
	datagramAllocatedWithEnd byte = 3
	datagramAllocateVouched  byte = 4
)

// ReceiveDatagram handles a datagram of another node, and ignores a malformed one. It is
// the host's Config.OnDatagram.
func (c *Client) ReceiveDatagram(source shard.NodeID, datagram []byte) {
	d, ok := decodeDatagram(datagram)
	switch {
	case !ok:
	case (d.kind == datagramAllocate || d.kind == datagramAllocateVouched) && d.value <= shard.AllocateMax:
		c.pacer.submit(remoteRequest{source: source, number: d.number, n: int(d.value), voucher: d.voucher})
	case d.kind == datagramAllocated:
		c.oracleAnswered(d.number, shard.Revision(d.value), unknownLeaseEnd)
	case d.kind == datagramAllocatedWithEnd:
		c.oracleAnswered(d.number, shard.Revision(d.value), d.leaseEnd)
	}
}

// serveRemote passes another node's request to this node's oracle, and sends the answer.
func (c *Client) serveRemote(q remoteRequest) {
	need := rollcall.Need{Arrival: rollcall.Vouched(shard.Voucher{Node: q.source, Epoch: q.voucher})}
	c.cfg.Oracle.allocate(q.n, need, 0, func(first shard.Revision, err error) {
		var answer []byte
		if err != nil {
			answer = encodeDatagram(datagramAllocated, q.number, 0)
		} else {
			leaseEnd := c.cfg.Oracle.lastLeaseEnd()
			answer = encodeDatagram(datagramAllocatedWithEnd, q.number, uint64(first), uint64(leaseEnd))
		}
		c.cfg.RollCalls().Vouch(q.source) // for the reads at these revisions
		c.cfg.Datagrams.SendDatagram(q.source, answer)
	})
}

// askRemote sends a request to the oracle of another node. The voucher is made after all its callers have arrived.
func (c *Client) askRemote(node shard.NodeID, number uint64, n int) bool {
	if voucher := c.cfg.RollCalls().Voucher(node); voucher != 0 {
		return c.cfg.Datagrams.SendDatagram(node, encodeDatagram(datagramAllocateVouched, number, uint64(n), voucher))
	}
	return c.cfg.Datagrams.SendDatagram(node, encodeDatagram(datagramAllocate, number, uint64(n)))
}

func encodeDatagram(kind byte, fields ...uint64) []byte {
	return codec.AppendUvarints([]byte{kind}, fields...)
}

type decodedDatagram struct {
	kind          byte
	number, value uint64
	leaseEnd      shard.Revision
	voucher       uint64
}

func decodeDatagram(datagram []byte) (d decodedDatagram, ok bool) {
	r := codec.NewReader(datagram)
	d.kind, d.number, d.value = r.Byte(), r.Uvarint(), r.Uvarint()
	if d.kind == datagramAllocatedWithEnd {
		d.leaseEnd = shard.Revision(r.Uvarint())
	}
	if d.kind == datagramAllocateVouched {
		d.voucher = r.Uvarint()
	}
	return d, r.Done() == nil
}
