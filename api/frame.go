package api

import (
	"encoding/binary"
	"fmt"
	"io"
	"sync"

	"github.com/kiloraft/kiloraft/shard"
)

// PeerProtocol is the protocol of raft messages between nodes, which has connections of its own
// beside gRPC's on the same port. Its name stays as it is: nodes tell each other their cluster versions
// in the peer handshake (package raftgroup/transport). After that it consists of frames.
const PeerProtocol = "kiloraft-peer/3"

// FrameHeaderBytes is the space at the beginning of a frame's buffer for the frame's length. With
// it the whole frame is one piece of memory, and leaves with one write.
const FrameHeaderBytes = 4

// SealFrame writes the length of a frame into its header, and returns b, which can then be written
// to a connection.
func SealFrame(b []byte) []byte {
	binary.BigEndian.PutUint32(b, uint32(len(b)-FrameHeaderBytes))
	return b
}

const (
	// A reader's buffer begins with frameReaderBytesMin, and grows up to frameReaderBytes as long as
	// reads fill it. One read takes all frames that have arrived.
	frameReaderBytesMin = 4 << 10
	frameReaderBytes    = 64 << 10
	// frameReaderBytesMax is the largest buffer that is kept after a large frame.
	frameReaderBytesMax = 256 << 10
)

// largeFrameBuffers has the *[]byte that readers did not keep. In a stream of large frames each one would otherwise
// grow a new buffer. Go's collector empties the pool when they are not used.
var largeFrameBuffers sync.Pool

// FrameReader reads frames. It is not safe for concurrent use.
type FrameReader struct {
	source     io.Reader
	buf        []byte
	start, end int // buf[start:end] was read, and not returned yet
}

// NewFrameReader returns a reader of the frames that arrive on source.
func NewFrameReader(source io.Reader) *FrameReader { return &FrameReader{source: source} }

// Next returns the next frame, which is valid until the next call. It returns io.EOF at the end,
// io.ErrUnexpectedEOF within a frame, and an error that wraps shard.ErrMalformed for a frame of
// more than bytesMax.
func (r *FrameReader) Next(bytesMax int) ([]byte, error) {
	if err := r.fill(FrameHeaderBytes); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint32(r.buf[r.start:]))
	if size > bytesMax {
		return nil, fmt.Errorf("%w: a frame of %d bytes, the limit is %d", shard.ErrMalformed, size, bytesMax)
	}
	if err := r.fill(FrameHeaderBytes + size); err != nil {
		return nil, err
	}
	frame := r.buf[r.start+FrameHeaderBytes : r.start+FrameHeaderBytes+size]
	r.start += FrameHeaderBytes + size
	return frame, nil
}

// fill reads until buf[start:end] has n bytes.
func (r *FrameReader) fill(n int) error {
	for r.end-r.start < n {
		r.makeSpace(n)
		read, err := r.source.Read(r.buf[r.end:])
		r.end += read
		switch {
		case r.end-r.start >= n || err == nil:
		case err == io.EOF && r.end > r.start:
			return io.ErrUnexpectedEOF
		default:
			return err
		}
	}
	return nil
}

// makeSpace makes space at the end of buf for a frame of which n bytes are expected. The buffer
// grows as bytes arrive: an announced length alone costs no memory.
func (r *FrameReader) makeSpace(n int) {
	waiting := r.end - r.start
	switch {
	case waiting == 0:
		switch size := len(r.buf); {
		case size == 0:
			r.buf = make([]byte, frameReaderBytesMin)
		case size > frameReaderBytesMax:
			largeFrameBuffers.Put(new(r.buf))
			r.buf = make([]byte, frameReaderBytes)
		case size < frameReaderBytes && r.end == size:
			r.buf = make([]byte, 2*size)
		}
	case waiting == len(r.buf):
		grown := grownBuffer(len(r.buf), n)
		copy(grown, r.buf)
		r.buf = grown
	case r.start > 0 && r.start+n > len(r.buf):
		copy(r.buf, r.buf[r.start:r.end])
	default:
		return
	}
	r.start, r.end = 0, waiting
}

// grownBuffer returns a buffer of more than size bytes, for a frame of n.
func grownBuffer(size, n int) []byte {
	if n > frameReaderBytesMax {
		if recycled, _ := largeFrameBuffers.Get().(*[]byte); recycled != nil && len(*recycled) > size {
			return *recycled
		}
	}
	return make([]byte, min(2*size, n))
}
