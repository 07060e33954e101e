package storage

import (
	"fmt"
	"testing"
)

func TestGarbageOfWrittenKeysSkipsOldBlocks(t *testing.T) {
	const keys = 50_000
	e := open(t, Config{})
	commit(t, e, func(b *Batch) {
		for i := range keys {
			b.PutVersion(userKey(fmt.Sprintf("k%05d", i)), 5, VersionHeader{}, make([]byte, 50))
		}
		b.PutVersion(userKey("k20000"), 6, VersionHeader{}, nil)
	})
	mustFlush(t, e)
	commit(t, e, func(b *Batch) {
		b.PutVersion(userKey("k30000"), 7, VersionHeader{Tombstone: true}, nil)
		b.PutVersion(userKey("k40000"), 8, VersionHeader{}, nil)
	})
	g := collectGarbage(t, e,
		GarbageOptions{Span: userSpan("k", "l"), GCThreshold: 7, WrittenFrom: 6, VisitsMax: keys, DeletesMax: keys})
	if g.Deletes() != 3 || !g.MoreLater || g.Resume != nil || g.Visited > keys/20 {
		t.Errorf("%d deletes, %d visited, more later: %v, resume %q", g.Deletes(), g.Visited, g.MoreLater, g.Resume)
	}
}
