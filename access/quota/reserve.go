package quota

import (
	"math"
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
)

const (
	// GrowthMax is the number of bytes by which one update may grow a value while it draws on a reserve.
	GrowthMax = 4 << 10
	// blockBytes is the unit in which growth is seen. The length of a timestamp varies, so a lease of Kubernetes that
	// could never regain a byte would soon be stuck.
	blockBytes = 128
	// reserveMin is the reserve of a small quota of bytes. That of others is a tenth.
	reserveMin = 64 << 10
	// settleTime is the time in which all leaders stop the writes that have filled a prefix.
	settleTime = time.Second
)

// growthOf returns the bytes by which a value grows, or 0 if it needs no further block.
func growthOf(oldBytes, newBytes int) int {
	if newBytes <= (oldBytes+blockBytes-1)/blockBytes*blockBytes {
		return 0
	}
	return newBytes - oldBytes
}

// growthMax returns the number of bytes by which an update may grow a value of the prefix.
func (f Full) growthMax(l limits.Limit) int {
	switch {
	case !f.Use.reachesBytes(l):
		return math.MaxInt
	case f.Use.Bytes < f.Ceiling:
		return GrowthMax
	}
	return 0
}

// reserve finds the Ceiling of a prefix. The reserve begins at the bytes with which the prefix has come to rest, and
// not at its quota. Otherwise the overshoot, or a quota that is set below the use, would leave no room for updates.
//
// Invariant: the ceiling rises only until a count has begun settleTime after it was first recorded.
type reserve struct {
	ceiling   uint64
	asOf      time.Duration // of the counts from which ceiling follows
	settledAt time.Duration
}

// nextCeiling returns the ceiling for a balance that reaches its quota of bytes. recorded is 0 if it has none yet.
func (r *reserve) nextCeiling(b *Balance, recorded uint64, now time.Duration) uint64 {
	if recorded == 0 {
		r.settledAt = now + settleTime
	}
	if recorded == 0 || r.asOf < r.settledAt {
		r.ceiling, r.asOf = b.Use.Bytes+max(b.Limit.Bytes/10, reserveMin), b.AsOf
	}
	return max(recorded, r.ceiling)
}
