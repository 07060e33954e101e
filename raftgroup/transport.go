package raftgroup

import (
	"github.com/kiloraft/kiloraft/shard"
)

// Transport carries messages between the hosts of nodes. Package raftgroup/transport has one over
// TCP, and package transporttest one in memory. Its methods are safe for concurrent use and never block.
type Transport interface {
	// Send queues one message for a node. It calls encode, which appends at most size bytes to the
	// node's next frame, before it returns. False means that the message was dropped: the queue is
	// full, or the node is unknown or unreachable.
	Send(node shard.NodeID, size int, encode func(frame []byte) []byte) bool

	// SendUrgent is Send for small messages that must not wait: they leave before all that Send has
	// queued for the node, also if its queue is full. Urgent messages keep their order.
	SendUrgent(node shard.NodeID, size int, encode func(frame []byte) []byte) bool

	// SendSnapshot queues a snapshot for a node, for any time. When its turn has come the
	// transport calls open, and sends the header and then all chunks on a stream of its own.
	// Then it closes the chunks. It may put the snapshot off, and open it again later.
	//
	// done is called exactly once, with nil if the receiver has taken the whole snapshot. open
	// and done may be called by any goroutine.
	SendSnapshot(node shard.NodeID, open func() (OutgoingSnapshot, error), done func(error))
}

// OutgoingSnapshot is a snapshot whose turn to be sent has come.
type OutgoingSnapshot struct {
	Header []byte
	// Large means that the receiver does not keep it in memory. A node sends, and receives, only a
	// few large snapshots at a time.
	Large  bool
	Chunks ChunkSource
}

// ChunkSource returns the chunks of a snapshot. Next returns io.EOF after the last one. A chunk is
// valid until the next call. The source of a large snapshot may also have a method Rest() time.Duration.
// The transport then waits at least that long before it sends the chunk that Next has returned.
type ChunkSource interface {
	Next() ([]byte, error)
	Close() error
}

// Receiver is what a transport delivers to. Host implements it.
type Receiver interface {
	// Receive processes a frame from a node: the concatenation of messages that its Sends have
	// encoded. It does not keep the frame. An error means that the frame is malformed; the
	// transport then closes the connection.
	Receive(node shard.NodeID, frame []byte) error

	// ReceiveSnapshot opens a sink for a snapshot from a node, or refuses it. After shard.ErrBusy
	// the transport tries again later.
	ReceiveSnapshot(node shard.NodeID, header []byte, large bool) (SnapshotSink, error)

	// PeerUnreachable reports that a node does not answer. It is called when that begins, and at
	// most every few seconds while it lasts.
	PeerUnreachable(node shard.NodeID)
}

// SnapshotSink receives the chunks of one snapshot in order, from one goroutine. It may write to
// disk. Either Finish or Abort ends it. Add does not keep the chunk.
type SnapshotSink interface {
	Add(chunk []byte) error
	Finish() error
	Abort(err error)
}
