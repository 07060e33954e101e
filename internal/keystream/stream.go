package keystream

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"io"
	"slices"
	"sync"
)

// KeyBytes is the size of a key.
const KeyBytes = 32

// bufferBytes bounds one write of ciphertext.
const bufferBytes = 256 << 10

var buffers = sync.Pool{New: func() any { return new([bufferBytes]byte) }}

// Stream is the key stream of one file. It is safe for concurrent use.
type Stream struct{ block cipher.Block }

// New returns the stream of a key.
func New(key [KeyBytes]byte) *Stream {
	block, _ := aes.NewCipher(key[:]) // fails only for another size
	return &Stream{block}
}

// XOR encrypts or decrypts source, which lies at offset in the file, into target. They may be the same slice.
func (s *Stream) XOR(target, source []byte, offset int64) {
	var counter [aes.BlockSize]byte
	binary.BigEndian.PutUint64(counter[8:], uint64(offset/aes.BlockSize))
	ctr, skipped := cipher.NewCTR(s.block, counter[:]), counter[:offset%aes.BlockSize]
	ctr.XORKeyStream(skipped, skipped)
	ctr.XORKeyStream(target, source)
}

// Write encrypts p and appends it to a file that has offset bytes. It leaves p as it is, so that the caller can repeat
// the part that a full disk has refused.
func (s *Stream) Write(file io.Writer, p []byte, offset int64) (written int, err error) {
	buffer := buffers.Get().(*[bufferBytes]byte)
	defer buffers.Put(buffer)
	for chunk := range slices.Chunk(p, bufferBytes) {
		encrypted := buffer[:len(chunk)]
		s.XOR(encrypted, chunk, offset+int64(written))
		n, err := file.Write(encrypted)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
