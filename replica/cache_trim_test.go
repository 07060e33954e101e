package replica

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestTrimsDropABurstAndKeepWhatIsUsed(t *testing.T) {
	h := newRowCacheTest(t)
	s := h.store
	burst := keyCache{all: s.caches.keys}
	for i := range recentKeysUntrimmed + 1 {
		key := fmt.Append(nil, i)
		burst.Set(key, 1, shard.KeyMeta{Version: 1})
		if i < 1000 {
			s.rows.setLocked(digestOf(key), shard.Row{Value: make([]byte, 2<<10)})
		}
	}
	for range 3 {
		h.write(h.group, "\x02k", "v")
		h.expectGet("\x02k", 0, "v", 1)
		s.caches.trimmedAt -= cacheTrimInterval
		maintainedStore{s}.Tick()
		h.expectGet("\x02k", 0, "v", 0)
	}
	if keys := len(burst.all.newer) + len(burst.all.older); keys != 1 || s.rows.bytes > 16<<10 {
		t.Errorf("%d keys and %d bytes of rows are left", keys, s.rows.bytes)
	}
}

func TestReadsKeepRecentKeys(t *testing.T) {
	const keys = recentKeysUntrimmed + 1
	c := keyCache{all: new(recentKeys)}
	for i := range keys {
		c.Set(fmt.Append(nil, i), 1, shard.KeyMeta{Version: 1})
	}
	digest := digestOf([]byte("0"))
	for range 4 {
		c.all.trim()
		for range keys {
			if _, _, known := c.lookUp(digest); !known {
				t.Fatal("a busy cache has lost a key")
			}
		}
	}
}

func TestDigestIsSHA256(t *testing.T) {
	for _, key := range []string{"a", "", "a"} {
		if sum := sha256.Sum256([]byte(key)); digestOf([]byte(key)) != keyDigest(sum[:]) {
			t.Errorf("the digest of %q differs", key)
		}
	}
}
