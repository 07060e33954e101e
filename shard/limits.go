package shard

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/words"
)

// The client library enforces the limits, and the server again. The length of a key does not
// include its keyspace prefix.
const (
	KeyBytesMax            = 8 << 10 // a key has 1 B to 8 KiB
	ValueBytesMax          = 4 << 20 // a value has 0 B to 4 MiB
	RequestBytesMax        = 8 << 20 // one encoded command
	PageBytesMax           = 4 << 20 // keys and values in one page of a scan
	PageRowsMax            = 10_000  // rows in one page of a scan
	BatchOpsMax            = 1000    // compares and operations of a batch that does not count as long
	BatchListMax           = 20_000  // operations in each list of a batch
	TransactionShardsMax   = 64      // shards of a batch that scans
	DeleteRangeMax         = 1000    // keys that one KindDeleteRange deletes
	DeleteRangeVersionsMax = 50_000  // keys with values in the ranges of one write; a retry adds newer versions
	AllocateMax            = 1 << 20 // revisions in one allocation

	// batchComparesMax leaves room for the keys that a transaction only reads, and for the compares that etcd's API
	// adds: up to two for each write.
	batchComparesMax = 3 * BatchListMax

	// Binaries before cluster version 15 decode no longer lists than these.
	batchListMaxBeforeV15     = 10_000
	batchComparesMaxBeforeV15 = 30_000

	// StartKeyBytesMax bounds the full key at which a shard may start. It is less than
	// KeyBytesMax, because the directory's record of the shard has a longer key, which contains
	// the start key.
	StartKeyBytesMax = KeyBytesMax - 4

	// FrameBytesMax bounds a frame on any stream. One command of the largest size fits. So does an event with two values of the
	// largest size, behind some small responses.
	FrameBytesMax = RequestBytesMax + 128<<10
)

// CheckKey returns an InvalidError if a full key is empty or too long.
func CheckKey(key []byte) error {
	if len(key) < 2 {
		return &InvalidError{Field: "key", Reason: "is empty; a key has at least 1 byte"}
	}
	if len(key)-1 > KeyBytesMax {
		return &InvalidError{Field: "key", Reason: fmt.Sprintf("has %s bytes, the limit is %s", words.Count(len(key)-1), words.Count(KeyBytesMax))}
	}
	return nil
}

// CheckValue returns an InvalidError if a value is too long.
func CheckValue(value []byte) error {
	if len(value) > ValueBytesMax {
		return InputValue.Invalidf("has %s bytes, the limit is %s", words.Count(len(value)), words.Count(ValueBytesMax))
	}
	return nil
}
