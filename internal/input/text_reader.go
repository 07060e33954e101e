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
func NewTextReader(file io.Reader) *TextReader {
	return &TextReader{in: bufio.NewReaderSize(file, textChunkBytes)}
}

// TextReader is the text of a file.
type TextReader struct {
	in       *bufio.Reader
	begun    bool
	order    binary.ByteOrder // nil: not UTF-16
	endsInCR bool
	text     []byte // decoded, and not read yet
	err      error
}

// EndsInCR reports whether the file's lines end in CR, so that each CR becomes LF. The first Read decides it.
func (r *TextReader) EndsInCR() bool { return r.endsInCR }

// Read implements io.Reader.
func (r *TextReader) Read(p []byte) (int, error) {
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

func (r *TextReader) decodeChunk() {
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
