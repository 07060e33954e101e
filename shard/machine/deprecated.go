package machine

import "github.com/kiloraft/kiloraft/shard"

// IsSplit reports whether a logged operation splits the shard.
//
// Deprecated: compare KindOf with shard.KindSplit.
func IsSplit(op []byte) bool { return KindOf(op) == shard.KindSplit }
