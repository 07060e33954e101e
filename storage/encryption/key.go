package encryption

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/internal/input"
)

const (
	secretBytes      = 32
	fingerprintBytes = 8
	// keysMax bounds a key file, and with it the keys that one store can have in use.
	keysMax = 64
)

// Plain stands for no encryption, in a key file and in place of a fingerprint.
const Plain = "plain"

// Key is the key of a store. The nil Key leaves files plain.
type Key struct {
	secret      *[secretBytes]byte // a pointer, so that no verb of package fmt prints it
	fingerprint []byte
	newSalt     func() [saltBytes]byte
}

// NewKey returns the key with a secret.
func NewKey(secret [secretBytes]byte) *Key { return NewSimulatedKey(secret, random) }

// NewSimulatedKey is NewKey with other salts than those of crypto/rand. A simulation pins that for raft's election
// timeouts, so Pebble's goroutines must not draw from it. They call newSalt concurrently.
func NewSimulatedKey(secret [secretBytes]byte, newSalt func() [saltBytes]byte) *Key {
	k := &Key{secret: &secret, newSalt: newSalt}
	k.fingerprint = k.derive(nil, "fingerprint", fingerprintBytes)
	return k
}

func (k *Key) derive(salt []byte, purpose string, bytes int) []byte {
	derived, err := hkdf.Key(sha256.New, k.secret[:], salt, "kiloraft store "+purpose, bytes)
	if err != nil {
		panic(err) // only for sizes that no caller has
	}
	return derived
}

// String returns the fingerprint, which names a key and tells nothing about it, or Plain.
func (k *Key) String() string {
	if k == nil {
		return Plain
	}
	return hex.EncodeToString(k.fingerprint)
}

// Keys are the lines of a key file. The first encrypts, and the others only read.
type Keys []*Key

// First returns the key that encrypts. Without keys, files are plain.
func (keys Keys) First() *Key {
	if len(keys) == 0 {
		return nil
	}
	return keys[0]
}

// Find returns the key with a fingerprint. Plain is always found.
func (keys Keys) Find(fingerprint string) (key *Key, found bool) {
	if i := slices.IndexFunc(keys, func(k *Key) bool { return k.String() == fingerprint }); i >= 0 {
		return keys[i], true
	}
	return nil, fingerprint == Plain
}

// String lists the fingerprints.
func (keys Keys) String() string {
	var fingerprints []string
	for _, k := range keys {
		fingerprints = append(fingerprints, k.String())
	}
	return strings.Join(fingerprints, ", ")
}

// ParseKeys reads a key file. Each line has 64 hexadecimal digits, or Plain if it is the first. Blank lines, and all
// that follows a #, are ignored. No error quotes the content.
func ParseKeys(content []byte) (keys Keys, _ error) {
	text, err := input.DecodeText(content)
	if err != nil { // it may quote a byte
		return nil, errors.New("it must be text in UTF-8, with a key of 64 hexadecimal digits on each line, " +
			"and lines that end in LF or CRLF")
	}
	for i, line := range strings.Split(string(text), "\n") {
		line, _, _ = strings.Cut(line, "#")
		switch line = input.Clean(line); {
		case line == "":
			continue
		case len(keys) == keysMax:
			return nil, fmt.Errorf("it has more than %d keys; remove those that no store uses", keysMax)
		case !strings.EqualFold(line, Plain):
			key, err := parseKey(line)
			if err != nil {
				return nil, fmt.Errorf("line %d %w", i+1, err)
			}
			keys = append(keys, key)
		case len(keys) > 0:
			return nil, fmt.Errorf("line %d is %q, which decrypts the store only as the first line; move or remove it",
				i+1, Plain)
		default:
			keys = append(keys, nil)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("it has no key; for a new store, create one with `openssl rand -hex 32`")
	}
	return keys, nil
}

func parseKey(line string) (*Key, error) {
	const digits = 2 * secretBytes
	secret, err := hex.DecodeString(line)
	switch {
	case errors.As(err, new(hex.InvalidByteError)):
		return nil, fmt.Errorf("has characters other than 0-9 and a-f, and must be one key of %d such digits", digits)
	case len(line) > digits && len(line)%digits == 0:
		return nil, errors.New("has several keys; put each on its own line")
	case len(line) != digits:
		return nil, fmt.Errorf("has %d hexadecimal digits, and a key has %d", len(line), digits)
	}
	return NewKey([secretBytes]byte(secret)), nil
}
