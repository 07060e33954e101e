package encryption

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/keystream"
)

// HeaderBytes is what encryption adds to a file that is not empty.
const HeaderBytes = 4096

const (
	magic        = "KRCRYPT"
	headerFormat = 1
	saltBytes    = 32
	checkBytes   = 16

	// Offsets in a header. All its fields lie in one sector, which a disk writes whole or not at all.
	fingerprintOffset = len(magic) + 1
	saltOffset        = fingerprintOffset + fingerprintBytes
	checkOffset       = saltOffset + saltBytes
	paddingOffset     = checkOffset + checkBytes
)

// ErrHeader is the error of reading a file whose header is not one of the key. Pebble takes it for corruption.
var ErrHeader = fmt.Errorf("its encryption header is corrupt, or belongs to another key (%w)", pebble.ErrCorruption)

// newHeader returns a header without its padding, and the stream of the body that follows it.
func (k *Key) newHeader(salt []byte) ([]byte, *keystream.Stream) {
	derived := k.derive(salt, "file", keystream.KeyBytes+checkBytes)
	fields := slices.Concat([]byte(magic), []byte{headerFormat}, k.fingerprint, salt, derived[keystream.KeyBytes:])
	return fields, keystream.New([keystream.KeyBytes]byte(derived))
}

// Header is the beginning of a file, which may be plain.
type Header struct {
	fields [paddingOffset]byte
	// HasBody says that the file is longer than HeaderBytes.
	HasBody bool
}

// ReadHeader reads the header of a file. fs does not decrypt.
func ReadHeader(fs vfs.FS, path string) (Header, error) {
	f, err := fs.Open(path)
	if err != nil {
		return Header{}, err
	}
	defer f.Close()
	return readHeader(f)
}

// readHeader takes a single read. Two could see the first write to the file happen between them.
func readHeader(f io.ReaderAt) (Header, error) {
	b := make([]byte, HeaderBytes+1)
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return Header{}, err
	}
	return Header{[paddingOffset]byte(b), n > HeaderBytes}, nil
}

// IsEncrypted reports whether the file begins as an encrypted one does.
func (h Header) IsEncrypted() bool { return bytes.HasPrefix(h.fields[:], []byte(magic)) }

// IsNewer reports whether the header of an encrypted file has a format that this binary does not know.
func (h Header) IsNewer() bool { return h.fields[len(magic)] > headerFormat }

// Fingerprint returns that of the key which the header names, or Plain.
func (h Header) Fingerprint() string {
	if !h.IsEncrypted() {
		return Plain
	}
	return hex.EncodeToString(h.fields[fingerprintOffset:saltOffset])
}

// Key returns the key among keys for which the header is sound, or nil.
func (h Header) Key(keys Keys) *Key {
	if key, _ := keys.Find(h.Fingerprint()); key != nil && h.stream(key) != nil {
		return key
	}
	return nil
}

// IsCorrupt reports whether one of the keys has written the header, and it has changed since. Either the fingerprint or
// the check shows that, so a flipped bit does not pass for a missing key.
func (h Header) IsCorrupt(keys Keys) bool {
	return slices.ContainsFunc(keys, func(k *Key) bool {
		if k == nil {
			return false
		}
		sound, _ := k.newHeader(h.fields[saltOffset:checkOffset])
		isOwn := h.Fingerprint() == k.String() || bytes.HasSuffix(sound, h.fields[checkOffset:])
		return isOwn && !bytes.Equal(sound, h.fields[:])
	})
}

// stream returns the stream of the body, or nil unless the header is a sound one of the key.
func (h Header) stream(k *Key) *keystream.Stream {
	if sound, stream := k.newHeader(h.fields[saltOffset:checkOffset]); bytes.Equal(sound, h.fields[:]) {
		return stream
	}
	return nil
}
