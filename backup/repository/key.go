package repository

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/kiloraft/kiloraft/internal/input"
)

const (
	keyBytesMin     = 32
	keyFileBytesMax = 4 << 10
	// keyValuesMin is the least number of different bytes in a key. A random one has about 30.
	keyValuesMin = 8
)

// A Key encrypts a repository. A nil Key means no encryption.
type Key struct{ secret []byte }

// Format keeps the key out of logs and messages.
func (Key) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, "(key)") }

func (k *Key) bytes() []byte {
	if k == nil {
		return nil
	}
	return k.secret
}

// ReadKeyFile reads a file with the content that ParseKey takes.
func ReadKeyFile(path string) (*Key, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, keyFileBytesMax+1))
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	key, err := ParseKey(content)
	if err != nil {
		return nil, fmt.Errorf("key file %s: %w; make one with `openssl rand -hex 32`", path, err)
	}
	return key, nil
}

// ParseKey takes 32 or more random bytes in hex or base64, or exactly 32 as they are. All notations of the
// same bytes are the same key. It refuses a password, because nothing here slows down guessing.
func ParseKey(content []byte) (*Key, error) {
	if len(content) > keyFileBytesMax {
		return nil, errors.New("it is too large for a key")
	}
	secret, ok := rawKey(content)
	if !ok {
		var err error
		if secret, err = textKey(content); err != nil {
			return nil, err
		}
	}
	values := map[byte]bool{}
	for _, b := range secret {
		values[b] = true
	}
	switch {
	case len(secret) < keyBytesMin:
		return nil, fmt.Errorf("the key has %d bytes, and needs %d", len(secret), keyBytesMin)
	case len(values) < keyValuesMin:
		return nil, errors.New("the key is not random")
	}
	return &Key{secret}, nil
}

// rawKey accepts 32 bytes that are no text, and a line end after them.
func rawKey(content []byte) (secret []byte, ok bool) {
	if len(content) < keyBytesMin {
		return nil, false
	}
	secret, rest := content[:keyBytesMin], string(content[keyBytesMin:])
	isText := !bytes.ContainsFunc(secret, func(r rune) bool { return r == '\ufffd' || r < ' ' && r != '\r' && r != '\n' })
	return bytes.Clone(secret), !isText && (rest == "" || rest == "\n" || rest == "\r\n")
}

func textKey(content []byte) ([]byte, error) {
	errNotation := errors.New("it must have 32 random bytes, in hex, in base64 or as they are")
	content, err := input.DecodeText(content)
	if err != nil {
		return nil, fmt.Errorf("%w; as text it %w", errNotation, err)
	}
	text := strings.ReplaceAll(input.Clean(string(content)), "\n", "") // openssl and xxd wrap their lines
	if text == "" {
		return nil, errors.New("it is empty")
	}
	digits := strings.TrimPrefix(text, "0x")
	if strings.Trim(digits, "0123456789abcdefABCDEF") == "" {
		secret, err := hex.DecodeString(digits)
		if err != nil {
			return nil, fmt.Errorf("it has %d hexadecimal digits, and needs %d", len(digits), 2*keyBytesMin)
		}
		return secret, nil
	}
	for _, encoding := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
		if secret, err := encoding.DecodeString(strings.TrimRight(text, "=")); err == nil {
			return secret, nil
		}
	}
	return nil, errNotation
}
