package replica

import (
	"crypto/sha256"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// recentKeys caches the KeyMeta of the keys that this node's leaders have written last. To read it from the store
// (previous.go) costs a quarter of a put: a key that is written often has versions in every level.
//
// Followers do not keep the cache up to date, and neither does a snapshot. So an entry counts only for the tenure in which
// it was written: a number that a replica gets when it begins to lead, and loses with any change of the leadership.
//
// Invariant: an entry of a replica's current tenure is that of the key's last applied write. Only apply writes entries, so
// no read can put an old one back.
type recentKeys struct {
	tenures atomic.Uint64 // the last one

	mu sync.Mutex
	// When newer is full it replaces older. Neither has pointers, so they cost the garbage collector nothing.
	newer, older map[keyDigest]recentKey
}

type keyDigest [16]byte

type recentKey struct {
	tenure uint64
	meta   shard.KeyMeta // zero after a delete
}

// recentKeysMax bounds each of the two maps, to about 12 MiB.
const recentKeysMax = 200_000

func digestOf(key []byte) keyDigest {
	sum := sha256.Sum256(key)
	return keyDigest(sum[:])
}

func (c *recentKeys) get(tenure uint64, key []byte) (shard.KeyMeta, bool) {
	d := digestOf(key)
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.newer[d]
	if !ok {
		e, ok = c.older[d]
	}
	return e.meta, ok && e.tenure == tenure
}

// applied records a version that Changes its key.
func (c *recentKeys) applied(tenure uint64, key []byte, h *storage.VersionHeader) {
	d, e := digestOf(key), recentKey{tenure: tenure}
	if !h.Tombstone {
		e.meta = h.KeyMeta
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newer == nil || len(c.newer) == recentKeysMax {
		c.newer, c.older = map[keyDigest]recentKey{}, c.newer
	}
	c.newer[d] = e
}
