package traffic

import (
	"math/bits"
	"time"
)

// Latencies fall into Buckets buckets, eight for each power of two from about 8 µs to a minute. A bucket is at most an eighth wider
// than its lower bound. Nodes send each other counts by bucket, so the buckets never change.
const (
	Buckets          = 192
	BucketsPerOctave = 8
	// unitsPerSecond makes the powers of two those of etcd's histograms: 1 ms, 2 ms, 4 ms.
	unitsPerSecond = 1_024_000
)

// BucketOf returns the bucket of a latency.
func BucketOf(took time.Duration) int {
	units := uint64(min(max(took, 0), time.Minute)) * unitsPerSecond / uint64(time.Second)
	shift := max(bits.Len64(units)-4, 0)
	return shift*BucketsPerOctave + int(units>>shift)
}

// BucketStart returns the lower bound of a bucket in seconds, which is the upper bound of the one before it.
func BucketStart(bucket int) float64 {
	shift := max(bucket/BucketsPerOctave-1, 0)
	return float64(uint64(bucket-shift*BucketsPerOctave)<<shift) / unitsPerSecond
}
