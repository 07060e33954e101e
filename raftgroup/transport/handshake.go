package transport

import (
	"fmt"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// The first byte of every frame between nodes says what the frame holds. The client is the
// node that opened the connection or stream, the server the one that accepted it. The first two frames are
// the peer handshake.
const (
	frameHandshakeRequest byte = 1  // client: first on each stream
	frameHandshakeReply   byte = 2  // server: the answer to it
	frameRefusal          byte = 3  // server: instead of a handshake reply
	frameMessages         byte = 4  // client: concatenated messages of package raftgroup
	frameSnapshotHeader   byte = 5  // client
	frameSnapshotChunk    byte = 6  // client
	frameSnapshotEnd      byte = 7  // client: counts of chunks and bytes
	frameSnapshotReceived byte = 8  // server: the raft group has the whole snapshot
	frameSnapshotReady    byte = 9  // server: send the chunks
	frameAlive            byte = 10 // both, on connections for messages: nothing but a sign of life
	framePosition         byte = 11 // client: how far its store is synced (witness.go)
	frameFragment         byte = 12 // client: some bytes of a large frame (tcp_frames.go)
	frameLastFragment     byte = 13 // client, likewise: the rest of them
	// 20 is the client's frame with the sequence number of the policy (package policyseq).
)

const (
	// handshakeFormat ends with the sender's cluster versions and the past of its store. Bytes after them are ignored,
	// so that later versions can add fields, and still be told by every node why they are refused.
	handshakeFormat = 5
	// unversionedFormat names no versions. Refusals have it, so that every release reads them. So has the first request
	// of a node whose store is at version 1. That node is refused as TooOld, and then names its versions if it can.
	unversionedFormat = 4
	// handshakeBytesMax bounds a handshake request, its reply, and a refusal.
	handshakeBytesMax = 4 << 10
	// addressBytesMax bounds an advertised address.
	addressBytesMax = 1 << 10
	// refusalTextBytesMax bounds the text of a refusal.
	refusalTextBytesMax = 1 << 10
)

// handshakeRequest identifies the node that opened a stream.
type handshakeRequest struct {
	Cluster     shard.ClusterID
	Node        shard.NodeID
	Incarnation uint64
	Process     uint64       // a random number per process
	Target      shard.NodeID // the node that the client wants to reach
	Address     string       // where other nodes reach the client; "" if unknown
	Versions    clusterversion.State
	Past        *past // nil: not told
}

// handshakeReply identifies the node that accepted a stream.
type handshakeReply struct {
	Cluster     shard.ClusterID
	Node        shard.NodeID
	Incarnation uint64
	Process     uint64
	Versions    clusterversion.State
	Past        *past // nil: not told
}

// appendVersions appends the end of a handshake. p may be nil.
func appendVersions(b []byte, v clusterversion.State, p *past) []byte {
	b = codec.AppendUvarints(b, uint64(v.Newest), uint64(v.Minimum), uint64(v.Active))
	if p == nil {
		return b
	}
	return storage.AppendLineage(codec.AppendUvarints(b, p.position), p.lineage)
}

// versions reads the end of a handshake of the given format. A node that names no versions counts as one of version 1.
func (r *reader) versions(format byte) (v clusterversion.State, p *past) {
	if format != handshakeFormat {
		return clusterversion.Initial, nil
	}
	v.Newest = clusterversion.FromNumber(r.Uvarint())
	v.Minimum = clusterversion.FromNumber(r.Uvarint())
	v.Active = clusterversion.FromNumber(r.Uvarint())
	if r.Len() > 0 {
		p = &past{position: r.Uvarint(), lineage: storage.ReadLineage(&r.Reader)}
	}
	r.Rest()
	return v, p
}

// handshakeFormat reads the format of a handshake.
func (r *reader) handshakeFormat() byte {
	format := r.Byte()
	if format != unversionedFormat && format != handshakeFormat {
		r.Fail("a handshake of format %d; this node, whose newest cluster version is %s, reads formats %d and %d",
			format, clusterversion.Newest.Describe(), unversionedFormat, handshakeFormat)
	}
	return format
}

func appendHandshakeRequest(b []byte, h *handshakeRequest) []byte {
	b = append(b, frameHandshakeRequest, handshakeFormat)
	b = append(b, h.Cluster[:]...)
	b = codec.AppendUvarints(b, uint64(h.Node), h.Incarnation, h.Process, uint64(h.Target))
	return appendVersions(codec.AppendBytes(b, h.Address), h.Versions, h.Past)
}

func decodeHandshakeRequest(b []byte) (handshakeRequest, error) {
	r := newReader(b, frameHandshakeRequest)
	format := r.handshakeFormat()
	var h handshakeRequest
	copy(h.Cluster[:], r.Take(uint64(len(h.Cluster))))
	h.Node, h.Incarnation, h.Process = shard.NodeID(r.Uvarint()), r.Uvarint(), r.Uvarint()
	h.Target, h.Address = shard.NodeID(r.Uvarint()), r.text(addressBytesMax)
	h.Versions, h.Past = r.versions(format)
	return h, r.Done()
}

func appendHandshakeReply(b []byte, h *handshakeReply) []byte {
	b = append(b, frameHandshakeReply, handshakeFormat)
	b = append(b, h.Cluster[:]...)
	return appendVersions(codec.AppendUvarints(b, uint64(h.Node), h.Incarnation, h.Process), h.Versions, h.Past)
}

// decodeHandshakeReply decodes the server's first frame. A refusal is returned as a
// *RefusedError.
func decodeHandshakeReply(b []byte) (handshakeReply, error) {
	if len(b) > 0 && b[0] == frameRefusal {
		refused, err := decodeRefusal(b)
		if err != nil {
			return handshakeReply{}, err
		}
		return handshakeReply{}, refused
	}
	r := newReader(b, frameHandshakeReply)
	format := r.handshakeFormat()
	var h handshakeReply
	copy(h.Cluster[:], r.Take(uint64(len(h.Cluster))))
	h.Node, h.Incarnation, h.Process = shard.NodeID(r.Uvarint()), r.Uvarint(), r.Uvarint()
	h.Versions, h.Past = r.versions(format)
	return h, r.Done()
}

func appendRefusal(b []byte, refused *RefusedError) []byte {
	b = append(b, frameRefusal, unversionedFormat, byte(refused.Reason))
	return codec.AppendBytes(b, refused.Text[:min(len(refused.Text), refusalTextBytesMax)])
}

func decodeRefusal(b []byte) (*RefusedError, error) {
	r := newReader(b, frameRefusal)
	r.Format(unversionedFormat)
	refused := &RefusedError{Reason: Reason(r.Byte()), Text: r.text(refusalTextBytesMax)}
	return refused, r.Done()
}

// appendPosition appends a frame with a position, and with the frame's length.
func appendPosition(b []byte, position uint64) []byte {
	start := len(b)
	b = codec.AppendUvarints(append(b, 0, 0, 0, 0, framePosition), position)
	api.SealFrame(b[start:])
	return b
}

func decodePosition(b []byte) (uint64, error) {
	r := newReader(b, framePosition)
	position := r.Uvarint()
	return position, r.Done()
}

// appendSnapshotHeader appends the first frame of a snapshot, which follows the handshake.
func appendSnapshotHeader(b, header []byte, large bool) []byte {
	flag := byte(0)
	if large {
		flag = 1
	}
	return append(append(b, frameSnapshotHeader, flag), header...)
}

// decodeSnapshotHeader decodes a snapshot's first frame. header aliases b.
func decodeSnapshotHeader(b []byte) (header []byte, large bool, err error) {
	if len(b) < 2 || b[0] != frameSnapshotHeader || b[1] > 1 {
		return nil, false, fmt.Errorf("%w: a snapshot without a header", shard.ErrMalformed)
	}
	return b[2:], b[1] == 1, nil
}

// appendSnapshotEnd appends the last frame of a snapshot.
func appendSnapshotEnd(b []byte, chunks, bytes uint64) []byte {
	return codec.AppendUvarints(append(b, frameSnapshotEnd), chunks, bytes)
}

func decodeSnapshotEnd(b []byte) (chunks, bytes uint64, err error) {
	r := newReader(b, frameSnapshotEnd)
	chunks, bytes = r.Uvarint(), r.Uvarint()
	return chunks, bytes, r.Done()
}

// reader reads the fields of a frame.
type reader struct{ codec.Reader }

// newReader returns a reader of b, which must be a frame of the given kind.
func newReader(b []byte, kind byte) reader {
	r := reader{codec.NewReader(b)}
	if got := r.Byte(); got != kind {
		r.Fail("frame of kind %d, want %d", got, kind)
	}
	return r
}

func (r *reader) text(bytesMax uint64) string {
	n := r.Uvarint()
	if n > bytesMax {
		r.Fail("text of %d bytes, the limit is %d", n, bytesMax)
		return ""
	}
	return string(r.Take(n))
}
