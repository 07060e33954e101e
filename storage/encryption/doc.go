// Package encryption encrypts the files of a store, in a vfs.FS below all others.
//
//	keys, err := encryption.ParseKeys(content)
//	fs := encryption.Wrap(vfs.Default, keys[0])
//
// It protects a disk, and any number of images of it, from being read. It does not detect forgery, and does not hide the
// names and sizes of files. Pebble's checksums lie inside the ciphertext, so they find damage as in a plain store.
// Package storage changes the key of a store (storage/rekey.go).
//
// # A file
//
// Each file describes itself, so no registry has to survive a crash together with it, and a hard link or a copy needs
// nothing else.
//
//	"KRCRYPT" format(1) fingerprint(8) salt(32) check(16) zeros(4032) body
//
// HKDF-SHA256 derives the key of the body and the check from the store's key and the random salt. The body is encrypted
// by package keystream. The header fills a page, so that the pages of the body stay aligned.
//
// The first write to a file also writes its header. Until then a new file has no bytes, and a reused one is still the
// old file. Creating and reusing therefore fail only as they do without encryption, and empty files cost no sync.
//
// # Invariants
//
//   - The header is synced before the body is written. So a crash leaves a sound header, or no body. A file without a
//     body is empty, and all reads of one with a bad header fail with ErrHeader.
//   - No offset is encrypted twice under one salt. A reused WAL gets a new salt, and no file is opened for writing again.
//   - The zeros that are written ahead of a WAL are not encrypted. They would be the key stream of the next writes, and
//     the XOR of two images would show these. They read as noise, and so does the older log in a reused WAL.
//   - A write that has failed on a full disk can be repeated. A sync that has failed is never repeated.
//   - Only the files that StaysPlain names are not encrypted.
package encryption
