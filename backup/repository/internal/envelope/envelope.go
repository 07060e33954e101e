package envelope

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
)

const (
	// HeaderBytes is the room that Seal needs in front of the payload.
	HeaderBytes = saltOffset + saltBytes
	// PayloadBytesMax bounds a payload, and so the memory that Open allocates.
	PayloadBytesMax = 96 << 20

	magic       = "KRB\x01"
	flagsOffset = len(magic)
	saltOffset  = flagsOffset + 1
	saltBytes   = 32
	sumBytes    = 8
	tagBytes    = 16

	flagEncrypted  = 1
	flagCompressed = 2
)

var (
	errCut  = errors.New("it is cut short")
	errSeal = errors.New("its checksum is wrong: it was changed, cut short or renamed")
)

// Seal turns buffer, which has HeaderBytes of room and then the payload, into a file. It works in place
// if the buffer has 16 bytes of spare capacity. An empty key makes a plain file.
func Seal(key []byte, label string, buffer []byte) ([]byte, error) {
	payload := buffer[HeaderBytes:]
	if len(payload) > PayloadBytesMax {
		return nil, fmt.Errorf("it has %d bytes, the limit is %d", len(payload), PayloadBytesMax)
	}
	clear(buffer[:HeaderBytes])
	copy(buffer, magic)
	if n := compressInPlace(payload); n < len(payload) {
		buffer = buffer[:HeaderBytes+n]
		buffer[flagsOffset] |= flagCompressed
	}
	if len(key) == 0 {
		return binary.BigEndian.AppendUint64(buffer, checksum(label, buffer)), nil
	}
	buffer = slices.Grow(buffer, tagBytes)
	header := buffer[:HeaderBytes]
	header[flagsOffset] |= flagEncrypted
	_, _ = rand.Read(header[saltOffset:]) // never fails
	aead, nonce := fileCipher(key, header)
	return aead.Seal(header, nonce, buffer[HeaderBytes:], slices.Concat(header, []byte(label))), nil
}

// Open checks a file and returns its payload. It overwrites file, and the result may refer to it. With a
// key it accepts only encrypted files. An error says what is wrong with the file.
func Open(key []byte, label string, file []byte) ([]byte, error) {
	if len(file) < HeaderBytes+sumBytes {
		return nil, errCut
	}
	if !bytes.HasPrefix(file, []byte(magic)) {
		return nil, errors.New("it does not begin like a file of a backup")
	}
	body, err := unseal(key, label, file)
	if err != nil {
		return nil, err
	}
	switch flags := file[flagsOffset]; flags &^ flagEncrypted {
	case 0:
		return body, nil
	case flagCompressed:
		return decompress(body)
	default:
		return nil, fmt.Errorf("it has the unknown flags %#x", flags)
	}
}

func unseal(key []byte, label string, file []byte) ([]byte, error) {
	switch encrypted := file[flagsOffset]&flagEncrypted != 0; {
	case encrypted && len(key) == 0:
		return nil, errors.New("it is encrypted, and the repository is not")
	case !encrypted && len(key) > 0:
		return nil, errors.New("it is not encrypted, and the repository is")
	case !encrypted:
		end := len(file) - sumBytes
		if binary.BigEndian.Uint64(file[end:]) != checksum(label, file[:end]) {
			return nil, errSeal
		}
		return file[HeaderBytes:end], nil
	}
	header, body := file[:HeaderBytes], file[HeaderBytes:]
	aead, nonce := fileCipher(key, header)
	body, err := aead.Open(body[:0], nonce, body, slices.Concat(header, []byte(label)))
	if err != nil {
		return nil, errSeal
	}
	return body, nil
}

func checksum(label string, content []byte) uint64 {
	sum := xxhash.New()
	_, _ = sum.Write(content) // never fails
	_, _ = sum.WriteString(label)
	return sum.Sum64()
}

func fileCipher(key, header []byte) (aead cipher.AEAD, nonce []byte) {
	fileKey := must(hkdf.Key(sha256.New, key, header[saltOffset:], "kiloraft backup file", 32))
	aead = must(cipher.NewGCM(must(aes.NewCipher(fileKey))))
	return aead, make([]byte, aead.NonceSize())
}

// must is for calls that fail only if their constant arguments are wrong.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
