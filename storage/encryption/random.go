package encryption

import "crypto/rand"

// RandomKey returns a key for files that no other process reads.
func RandomKey() *Key { return NewKey(random()) }

// random returns a secret or a salt.
func random() (b [32]byte) {
	_, _ = rand.Read(b[:]) // never fails
	return b
}
