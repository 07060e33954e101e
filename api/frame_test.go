package api

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/iotest"

	"github.com/kiloraft/kiloraft/shard"
)

// framesOf returns frames of the given sizes as they are on a connection.
func framesOf(sizes ...int) []byte {
	var all []byte
	for i, size := range sizes {
		all = append(all, SealFrame(append(make([]byte, FrameHeaderBytes), bytes.Repeat([]byte{byte(i + 1)}, size)...))...)
	}
	return all
}

// piecewise returns at most max bytes per read, of a random number.
type piecewise struct {
	source io.Reader
	max    int
}

func (p *piecewise) Read(b []byte) (int, error) {
	return p.source.Read(b[:min(len(b), 1+rand.IntN(p.max))])
}

// Frames arrive whole and in order, however the connection cuts them.
func TestFrameReader(t *testing.T) {
	sizes := []int{0, 1, 3, 100, frameReaderBytes - 4, frameReaderBytes - 3, frameReaderBytes, 7, 3 << 20, 0, frameReaderBytesMax, 12, 50_000, 50_000, 50_000, 1}
	for name, source := range map[string]io.Reader{
		"whole":  bytes.NewReader(framesOf(sizes...)),
		"bytes":  iotest.OneByteReader(bytes.NewReader(framesOf(sizes...))),
		"pieces": &piecewise{bytes.NewReader(framesOf(sizes...)), 100_000},
		"end":    iotest.DataErrReader(bytes.NewReader(framesOf(sizes...))),
	} {
		r := NewFrameReader(source)
		for i, size := range sizes {
			frame, err := r.Next(3 << 20)
			if err != nil || !bytes.Equal(frame, bytes.Repeat([]byte{byte(i + 1)}, size)) {
				t.Fatalf("%s: frame %d of %d bytes: %d bytes, %v", name, i, size, len(frame), err)
			}
		}
		if _, err := r.Next(1); err != io.EOF {
			t.Errorf("%s: %v at the end", name, err)
		}
		if len(r.buf) > frameReaderBytesMax {
			t.Errorf("%s: a buffer of %d bytes is kept", name, len(r.buf))
		}
	}
}

func TestFrameReaderErrors(t *testing.T) {
	all := framesOf(100)
	for cut := 1; cut < len(all); cut++ {
		if _, err := NewFrameReader(bytes.NewReader(all[:cut])).Next(100); err != io.ErrUnexpectedEOF {
			t.Errorf("cut after %d bytes: %v", cut, err)
		}
	}
	if _, err := NewFrameReader(bytes.NewReader(all)).Next(99); !errors.Is(err, shard.ErrMalformed) {
		t.Errorf("a frame above the limit: %v", err)
	}
}

// A sender that announces a large frame and sends little costs little memory.
func TestFrameReaderGrowsWithItsFrame(t *testing.T) {
	largeFrameBuffers = sync.Pool{} // or it would take a buffer that another test has left
	r := NewFrameReader(bytes.NewReader(framesOf(PeerFrameBytesMax)[:100_000]))
	if _, err := r.Next(PeerFrameBytesMax); err != io.ErrUnexpectedEOF {
		t.Error(err)
	}
	if len(r.buf) > 200_000 {
		t.Errorf("100,000 bytes are in a buffer of %d", len(r.buf))
	}
}

// Reading frames allocates nothing.
func TestFrameReaderAllocates(t *testing.T) {
	all := framesOf(100, 2000, 30_000)
	source := bytes.NewReader(all)
	r := NewFrameReader(source)
	read := func() {
		source.Reset(all)
		for range 3 {
			if _, err := r.Next(1 << 20); err != nil {
				t.Fatal(err)
			}
		}
	}
	for range 10 {
		read() // the buffer grows
	}
	if n := testing.AllocsPerRun(100, read); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
