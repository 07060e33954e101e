package replica

import (
	"crypto/sha256"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// recentKeys caches the KeyMeta of the keys that this node's replicas have written last. To read it from the store
// (previous.go) costs a quarter of a put: a key that is written often has versions in every level.
//
// A snapshot brings versions that the cache does not see. So an entry counts only for the generation in which it was written:
// a number that a replica gets when it is created, and anew with each snapshot.
//
// Invariant: an entry of a replica's current generation is that of the key's last applied write. Only apply writes entries, so
// no read can put an old one back.
type recentKeys struct {
	generations atomic.Uint64 // the last one

	mu sync.Mutex
	// When newer is full it replaces older. Neither has pointers, so they cost the garbage collector nothing.
	newer, older map[keyDigest]recentKey
}

type keyDigest [16]byte

type recentKey struct {
	generation uint64
	meta       shard.KeyMeta // zero after a delete
}

// recentKeysMax bounds each of the two maps, to about 12 MiB.
const recentKeysMax = 200_000

func digestOf(key []byte) keyDigest {
	sum := sha256.Sum256(key)
	return keyDigest(sum[:])
}

func (r *Replica) forgetRecent() { r.generation.Store(r.store.previous.recent.generations.Add(1)) }

func (r *Replica) recent(key []byte) (meta shard.KeyMeta, known bool) {
	c, generation, d := &r.store.previous.recent, r.generation.Load(), digestOf(key)
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.newer[d]
	if !ok {
		e, ok = c.older[d]
	}
	return e.meta, ok && e.generation == generation
}

// applied records a version that Changes its key.
func (c *recentKeys) applied(generation uint64, key []byte, h *storage.VersionHeader) {
	d, e := digestOf(key), recentKey{generation: generation}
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
