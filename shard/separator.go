package shard

// Separator returns upper up to the first byte in which it differs from lower. It aliases upper. If lower sorts below
// upper, no shorter key sorts above lower and not above upper.
//
// Every native client can read the shards' boundaries, whatever its permissions, and a key may be a secret. A separator
// shows only what the two keys have in common, and one more byte.
func Separator(lower, upper []byte) []byte {
	common := 0
	for common < min(len(lower), len(upper)) && lower[common] == upper[common] {
		common++
	}
	n := min(common+1, len(upper))
	return upper[:n:n]
}
