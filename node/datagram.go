package node

import (
	"github.com/kiloraft/kiloraft/network/linkprobe"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// The first byte of a datagram between nodes says for which part of a node it is. Package linkprobe has 16 and 17,
// package replica 48 and 49, and package revision all other values that are not listed here.
const datagramDisk byte = 32 // see disks

// datagramSender sends datagrams through n.host, which is set before the first one.
type datagramSender Node

func (n *datagramSender) SendDatagram(target shard.NodeID, datagram []byte) bool {
	return n.host.SendDatagram(target, datagram)
}

// receiveDatagram is the host's Config.OnDatagram.
func (n *Node) receiveDatagram(source shard.NodeID, datagram []byte) {
	if len(datagram) == 0 {
		return
	}
	if replica.IsCloseDatagram(datagram[0]) {
		n.store.ClosedRevisions().ReceiveDatagram(source, datagram)
		return
	}
	switch datagram[0] {
	case linkprobe.KindProbe, linkprobe.KindAnswer:
		n.prober.Receive(source, datagram)
	case datagramDisk:
		n.disks.receive(source, datagram)
	default:
		n.revisions.ReceiveDatagram(source, datagram)
	}
}
