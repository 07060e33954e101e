package client

import (
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Revision is the place of a write in the one order of all writes of the cluster. Later writes
// have larger revisions; 0 is none.
type Revision = shard.Revision

// Operation identifies one write forever. See WithOperation.
type Operation = router.Operation

// Limits of keys and values, in bytes. A key has at least 1 byte.
const (
	KeyBytesMax   = shard.KeyBytesMax   // 8 KiB
	ValueBytesMax = shard.ValueBytesMax // 4 MiB
)

// FormatKey returns a key as text, as the command line prints and takes it: visible UTF-8 as it
// is, a backslash as \\, every other byte as \xNN.
func FormatKey(key []byte) string { return shard.FormatUserKey(key) }
