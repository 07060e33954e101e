package replica

import (
	"crypto/sha256"
	"hash"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
)

// recentKeys caches the revision and KeyMeta of the keys that this node's replicas have written last. To read it from the store
// (previous.go) costs a quarter of a put: a key that is written often has versions in every level.
//
// A snapshot brings versions that the cache does not see. So an entry counts only for the generation in which it was written:
// a number that a replica gets when it is created, and anew with each snapshot, merge or operation that fails.
//
// Invariant: an entry of a replica's current generation is that of the key's last applied write. Only apply writes entries, so
// no read can put an old one back.
type recentKeys struct {
	generations atomic.Uint64 // the last one

	mu sync.Mutex
	// When newer is full it replaces older. Neither has pointers, so they cost the garbage collector nothing.
	newer, older map[keyDigest]recentKey
	uses         int // writes and hits since the last trim
}

type keyDigest [16]byte

type recentKey struct {
	generation uint64
	revision   shard.Revision // zero after a delete, like meta
	meta       shard.KeyMeta
}

// recentKeysMax bounds each of the two maps, to about 14 MiB.
const recentKeysMax = 200_000

// recentKeysUntrimmed keys stay however little they are used, in about 7 MiB. No read brings a key back.
const recentKeysUntrimmed = 110_000

// trim drops the older map, if the cache has had fewer uses since the last call than it has keys.
func (r *recentKeys) trim() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.newer)+len(r.older) > max(r.uses, recentKeysUntrimmed) {
		r.newer, r.older = map[keyDigest]recentKey{}, r.newer
	}
	r.uses = 0
}

// keyHasher stands in for sha256.Sum256, which allocates its state and its sum in a profile-guided build.
type keyHasher struct {
	hash hash.Hash
	sum  [sha256.Size]byte
}

var keyHashers = sync.Pool{New: func() any { return &keyHasher{hash: sha256.New()} }}

func digestOf(key []byte) keyDigest {
	h := keyHashers.Get().(*keyHasher)
	defer keyHashers.Put(h)
	h.hash.Reset()
	h.hash.Write(key)
	return keyDigest(h.hash.Sum(h.sum[:0]))
}

// keyCache is one replica's part of recentKeys. It is safe for concurrent use.
type keyCache struct {
	all        *recentKeys
	generation atomic.Uint64
}

// Clear implements machine.KeyCache.
func (c *keyCache) Clear() { c.generation.Store(c.all.generations.Add(1)) }

// Get implements machine.KeyCache.
func (c *keyCache) Get(key []byte) (revision shard.Revision, meta shard.KeyMeta, known bool) {
	return c.lookUp(digestOf(key))
}

func (c *keyCache) lookUp(d keyDigest) (revision shard.Revision, meta shard.KeyMeta, known bool) {
	all, generation := c.all, c.generation.Load()
	all.mu.Lock()
	defer all.mu.Unlock()
	e, ok := all.newer[d]
	if !ok {
		e, ok = all.older[d]
	}
	if ok {
		all.uses++
	}
	return e.revision, e.meta, ok && e.generation == generation
}

// Set implements machine.KeyCache.
func (c *keyCache) Set(key []byte, revision shard.Revision, meta shard.KeyMeta) {
	all, d := c.all, digestOf(key)
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.newer == nil || len(all.newer) == recentKeysMax {
		all.newer, all.older = map[keyDigest]recentKey{}, all.newer
	}
	all.uses++
	all.newer[d] = recentKey{c.generation.Load(), revision, meta}
}
