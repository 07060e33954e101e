package router

import (
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// Dialer connects a router with nodes. GRPCDialer is the real one; simulations have their own.
// Its methods do not block.
type Dialer interface {
	// Open starts to connect to address and returns at once. The handler's methods are
	// called from any goroutine, one at a time. Closed is called exactly once, after all
	// others, also if the stream was closed by Stream.Close.
	Open(address string, h StreamHandler) Stream
	// Info asks the node at address for what a client needs to start. done is called once,
	// from any goroutine, within about timeout.
	Info(address string, timeout time.Duration, done func(Info, error))
}

// StreamHandler receives the events of one stream.
type StreamHandler interface {
	// Accepted is called once, before Received, with the answer to the client handshake.
	Accepted(h shard.ServerHandshake)
	Received(frame []byte) // a frame of responses, which the handler may keep
	Closed(err error)
}

// Stream is one client stream to a node. Its first frame is the client handshake.
type Stream interface {
	// Ready calls fill when the stream can take a frame: once it is connected, and the
	// previous frame was sent. fill appends a frame, or nothing. At most one fill is pending.
	// A stream that has ended may never call it.
	Ready(fill func(buf []byte) []byte)
	// Bytes returns how many bytes have arrived. It grows while a large frame arrives.
	Bytes() uint64
	// Close ends the stream. What was not sent yet may be lost.
	Close()
}

// Info is what a node says about its cluster at first contact.
type Info struct {
	Cluster    shard.ClusterID
	Node       shard.NodeID
	Meta       shard.Descriptor
	MetaLeader shard.NodeID // 0: not known
	Nodes      map[shard.NodeID]string
	Active     clusterversion.Version // the cluster version; 0: the node has named none
}
