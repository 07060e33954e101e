package input

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
)

// textChunkBytes is even, so a chunk of UTF-16 has whole code units.
const textChunkBytes = 64 << 10

// NewTextReader is DecodeText for a file of any size. The first 64 KiB show its encoding and its line ends. An error is
// returned by every later Read, too.
func NewTextReader(file io.Reader) io.Reader {
	return &textReader{in: bufio.NewReaderSize(file, textChunkBytes)}
}

type textReader struct {
	in       *bufio.Reader
	begun    bool
	order    binary.ByteOrder // nil: not UTF-16
	endsInCR bool
	text     []byte // decoded, and not read yet
	err      error
}

func (r *textReader) Read(p []byte) (int, error) {
	for len(r.text) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.decodeChunk()
	}
	n := copy(p, r.text)
	r.text = r.text[n:]
	return n, nil
}

func (r *textReader) decodeChunk() {
	r.text, r.err = r.in.Peek(textChunkBytes)
	if !r.begun {
		r.order = utf16Order(r.text)
	}
	const surrogateMask, highSurrogate = 0xfc00, 0xd800
	last := len(r.text) - 2
	if r.order != nil && r.err == nil && r.order.Uint16(r.text[last:])&surrogateMask == highSurrogate {
		r.text = r.text[:last] // the other half is in the next chunk
	}
	_, _ = r.in.Discard(len(r.text)) // it is buffered, and stays there until the next Peek
	if r.order != nil {
		var err error
		if r.text, err = fromUTF16(r.text, r.order); err != nil {
			r.err = err
		}
	}
	if !r.begun {
		r.begun, r.text = true, bytes.TrimLeft(r.text, ByteOrderMark)
		// The only CR in a chunk may be the first half of a CRLF.
		r.endsInCR = !bytes.Contains(r.text, []byte("\n")) &&
			(r.err != nil || bytes.Contains(bytes.TrimSuffix(r.text, []byte("\r")), []byte("\r")))
	}
	if r.endsInCR {
		r.text = bytes.ReplaceAll(r.text, []byte("\r"), []byte("\n"))
	}
}
