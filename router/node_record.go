package router

import (
	"encoding/binary"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// NodeRecord is a node's record in the system keyspace.
type NodeRecord struct {
	ID          shard.NodeID
	Address     string // where clients and peers reach it, host:port
	HTTPAddress string // its HTTP server; "" if it has none
	Incarnation uint64
	// StartNonce is random at each start. Two nodes with the same incarnation and different
	// nonces run on copies of one store.
	StartNonce uint64
	Version    string // of the program
	Locality   shard.Locality
	State      shard.NodeState
	// Operation is the ID of the drain or decommissioning that set State. For a serving node, it
	// is the last one that was cancelled. 0: there was none.
	Operation uint64
	Since     uint64 // start of Operation in Unix seconds
	// Ended is the end of Operation in Unix seconds. 0: it has not ended, or an old version of
	// the program ended it, which did not record the time.
	Ended uint64
	// Shrink, while the node is being decommissioned, allows shards to lose its voters without a replacement.
	Shrink bool
	// Joins says that the node was started with --join, and so bootstraps no cluster alone after a lost disk.
	Joins bool
}

const (
	nodePrefix = string(rune(shard.SystemKeyspace)) + "node/"
	// The format byte is nodeFormat plus a flag for each optional field. An old version of the
	// program, which knows no flags, still reads the records without optional fields.
	nodeFormat  = 1
	nodeLocated = 1 // Locality
	nodeEnded   = 2 // Ended
	nodeShrink  = 4 // Shrink, which excludes Ended
	nodeJoins   = 8 // Joins
	// nodeStringBytesMax bounds each string of a record.
	nodeStringBytesMax = 1 << 10
)

// nodeFormats are the valid format bytes.
var nodeFormats = func() (all []byte) {
	for _, flag := range []byte{0, nodeEnded, nodeShrink} {
		format := nodeFormat + flag
		all = append(all, format, format+nodeLocated, format+nodeJoins, format+nodeLocated+nodeJoins)
	}
	return all
}()

// NodeKey returns the key of a node's record.
func NodeKey(id shard.NodeID) []byte {
	return binary.BigEndian.AppendUint64([]byte(nodePrefix), uint64(id))
}

// NodeSpan returns the span of the records of all nodes, in order of their IDs.
func NodeSpan() shard.Span { return prefixSpan(nodePrefix) }

// AppendNodeRecord appends the encoding of n to b.
func AppendNodeRecord(b []byte, n *NodeRecord) []byte {
	format := byte(nodeFormat)
	if n.Locality != "" {
		format += nodeLocated
	}
	if n.Ended != 0 {
		format += nodeEnded
	}
	if n.Shrink {
		format += nodeShrink
	}
	if n.Joins {
		format += nodeJoins
	}
	b = append(b, format)
	b = binary.AppendUvarint(b, uint64(n.ID))
	b = codec.AppendBytes(b, n.Address)
	b = codec.AppendBytes(b, n.HTTPAddress)
	b = binary.AppendUvarint(b, n.Incarnation)
	b = binary.BigEndian.AppendUint64(b, n.StartNonce)
	b = codec.AppendBytes(b, n.Version)
	b = append(b, byte(n.State))
	b = binary.AppendUvarint(b, n.Operation)
	b = binary.AppendUvarint(b, n.Since)
	if n.Locality != "" {
		b = codec.AppendBytes(b, n.Locality)
	}
	if n.Ended != 0 {
		b = binary.AppendUvarint(b, n.Ended)
	}
	return b
}

// DecodeNodeRecord reads what AppendNodeRecord wrote. The result shares no memory with b.
func DecodeNodeRecord(b []byte) (NodeRecord, error) {
	r := codec.NewReader(b)
	text := func() string {
		s := r.Bytes()
		if len(s) > nodeStringBytesMax {
			r.Fail("a string of %d bytes", len(s))
		}
		return string(s)
	}
	var n NodeRecord
	extensions := r.Format(nodeFormats...) - nodeFormat
	n.Shrink, n.Joins = extensions&nodeShrink != 0, extensions&nodeJoins != 0
	n.ID = shard.NodeID(r.Uvarint())
	n.Address = text()
	n.HTTPAddress = text()
	n.Incarnation = r.Uvarint()
	n.StartNonce = r.Uint64()
	n.Version = text()
	n.State = shard.NodeState(r.Byte())
	n.Operation = r.Uvarint()
	n.Since = r.Uvarint()
	if r.Err() == nil && extensions&nodeLocated != 0 {
		n.Locality = shard.Locality(text())
		if l, err := shard.ParseLocality(string(n.Locality)); err != nil || l == "" {
			r.Fail("a node at %q", n.Locality)
		}
	}
	if r.Err() == nil && extensions&nodeEnded != 0 {
		if n.Ended = r.Uvarint(); n.Ended == 0 {
			r.Fail("an operation that ended at 0")
		}
	}
	if !n.State.Valid() {
		r.Fail("a node in state %d", n.State)
	}
	if n.ID == 0 {
		r.Fail("a record of node 0")
	}
	if err := r.Done(); err != nil {
		return NodeRecord{}, err
	}
	return n, nil
}
