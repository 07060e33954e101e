// Package envelope compresses and seals the files of a repository.
//
//	plain:      "KRB" 1  flags  salt (zeros)  body             XXH64
//	encrypted:  "KRB" 1  flags  salt          AES-256-GCM of body, with its tag
//
// The flags say whether the file is encrypted, and whether the body is the payload or one Zstandard
// frame of it, which states its size from 256 bytes on.
// The salt has 32 bytes. Each encrypted file has a key of its own, derived from the
// repository's key and the salt by HKDF-SHA256, so the nonce is zero.
//
// Both seals also cover the header and a label, which is not stored. A repository uses its cluster's
// ID and the file's name, so a file that was renamed or comes from elsewhere does not open.
//
// The plain seal finds accidents. It is no cryptographic hash: without a key, whoever can change a
// file can seal it again, and SHA-256 would cost more CPU than all the rest of a backup.
package envelope
