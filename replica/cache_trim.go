package replica

import (
	"time"

	"github.com/kiloraft/kiloraft/replica/internal/feed"
	"github.com/kiloraft/kiloraft/storage"
)

// cacheTrimInterval is the least time between two trims. They run on the maintenance's tick, by default every 30 s.
const cacheTrimInterval = 20 * time.Second

// cacheTrimmer shrinks a node's caches to what its load uses. What a burst has left is gone after three trims. The
// engine has all that they drop.
type cacheTrimmer struct {
	keys   *recentKeys
	rows   *rowCache
	feeds  *feed.Hub
	engine *storage.Engine

	trimmedAt time.Duration
}

func (t *cacheTrimmer) tick(now time.Duration) {
	if now-t.trimmedAt < cacheTrimInterval {
		return
	}
	t.trimmedAt = now
	t.keys.trim()
	t.rows.trim()
	t.feeds.TrimRings()
	storage.TrimEntryCache(t.engine)
}
