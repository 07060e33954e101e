package shard

import (
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// Notice is what a node tells its clients without being asked. It sends one after its handshake,
// whenever the nodes of the cluster or their addresses have changed, and before it stops. So a
// client that rests knows where the cluster is, as long as it has one open stream.
type Notice struct {
	Nodes map[NodeID]string // the addresses of all nodes that the sender knows
	// Leaving: the node is about to stop. The client sends nothing more, and closes the stream when
	// it has all responses.
	Leaving bool
	// Unreachable has the nodes whose leaders are being replaced, in ascending order. The client sends their requests
	// elsewhere. If only this list has changed, the notice has no Nodes.
	Unreachable []NodeID
}

// The flags of a notice. With noticeUnreachable, a count and as many nodes precede the addresses.
const (
	noticeLeaving     byte = 1
	noticeUnreachable byte = 2
)

// IsNotice reports whether a frame from a server is a notice. The others have responses.
func IsNotice(frame []byte) bool { return len(frame) > 0 && frame[0] == frameNotice }

// AppendNotice appends the frame of n to b.
func AppendNotice(b []byte, n *Notice) []byte {
	flags := byte(0)
	if n.Leaving {
		flags = noticeLeaving
	}
	if n.Unreachable == nil {
		b = append(b, frameNotice, flags)
	} else {
		b = codec.AppendUvarints(append(b, frameNotice, flags|noticeUnreachable), uint64(len(n.Unreachable)))
	}
	for _, id := range n.Unreachable {
		b = codec.AppendUvarints(b, uint64(id))
	}
	for _, id := range slices.Sorted(maps.Keys(n.Nodes)) {
		b = codec.AppendUvarints(b, uint64(id))
		b = codec.AppendBytes(b, n.Nodes[id])
	}
	return b
}

// DecodeNotice decodes a whole frame. The result shares no memory with b.
func DecodeNotice(b []byte) (Notice, error) {
	r := newReader(b)
	r.Format(frameNotice)
	flags := r.Byte()
	if r.Err() == nil && flags&^(noticeLeaving|noticeUnreachable) != 0 {
		r.Fail("a notice with flags %#x", flags)
	}
	n := Notice{Nodes: map[NodeID]string{}, Leaving: flags&noticeLeaving != 0}
	if flags&noticeUnreachable != 0 {
		n.Unreachable = []NodeID{}
		for left := r.Uvarint(); left > 0 && r.Err() == nil; left-- {
			n.Unreachable = append(n.Unreachable, NodeID(r.Uvarint()))
		}
	}
	for last := NodeID(0); r.Len() > 0; {
		id, address := NodeID(r.Uvarint()), string(r.Bytes())
		if r.Err() == nil && (id <= last || address == "") {
			r.Fail("node %d at %q after node %d", id, address, last)
		}
		if r.Err() != nil {
			break
		}
		n.Nodes[id], last = address, id
	}
	if err := r.Done(); err != nil {
		return Notice{}, err
	}
	return n, nil
}
