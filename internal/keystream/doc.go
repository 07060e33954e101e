// Package keystream encrypts the bytes of a file with AES-256 in counter mode. The counter is the offset divided by 16,
// so any part of a file can be read alone, and no size changes.
//
// It hides content, and does not detect changes. The caller gives each file its own key, and never writes two different
// bytes to one offset: their XOR would be that of the ciphertexts.
package keystream
