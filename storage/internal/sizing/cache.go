package sizing

import "time"

const (
	cacheBytesMin = 8 * mib
	// missedBytesPerSecond is the rate of misses that a smaller cache may cost: a few thousandths of a core.
	missedBytesPerSecond = mib
	// cacheDebtMax bounds the wait after a burst of reads to a minute.
	cacheDebtMax = 60 * missedBytesPerSecond
	// Each sample evicts 1/evictedFraction of the cache, and a MiB. 16 GiB are gone in 200 samples.
	evictedFraction = 32
)

// Cache shrinks the block cache to the working set. It evicts the coldest blocks until reads load them again, and then
// waits until those misses are amortized.
//
// Misses are measured by the cache's growth. Pebble's counter includes those of compactions, which cache nothing.
type Cache struct {
	bytes int64 // after the last sample
	debt  int64 // growth beyond missedBytesPerSecond
}

// Keep returns how many of the cache's bytes stay. elapsed is the time since the last call.
func (c *Cache) Keep(elapsed time.Duration, bytes int64) int64 {
	c.debt += max(bytes-c.bytes, 0) - int64(elapsed.Seconds()*missedBytesPerSecond)
	c.debt = min(max(c.debt, 0), cacheDebtMax)
	c.bytes = bytes
	if c.debt == 0 && bytes > cacheBytesMin {
		c.bytes = max(bytes-bytes/evictedFraction-mib, cacheBytesMin)
	}
	return c.bytes
}
