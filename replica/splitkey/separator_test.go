package splitkey

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"
)

// secretKeys returns keys in order: some below each of n tokens.
func secretKeys(n, perToken int) (keys []string) {
	for i := range n {
		for j := range perToken {
			keys = append(keys, fmt.Sprintf("\x02c/%x/%03d", sha256.Sum256([]byte{byte(i), byte(i >> 8)}), j))
		}
	}
	slices.Sort(keys)
	return keys
}

func TestSplitKeysShowNoToken(t *testing.T) {
	const bytesMax = len("\x02c/") + 4
	for _, c := range [][2]int{{2, 1}, {290, 1}, {5000, 1}, {201, 37}} {
		var k BySize
		for _, key := range secretKeys(c[0], c[1]) {
			k.Add([]byte(key), 100)
		}
		if key, _, _ := k.SplitKey(); key == nil || len(key) > bytesMax {
			t.Errorf("by size, %d tokens with %d keys each: %q", c[0], c[1], key)
		}
	}
	var sample []Request
	for _, key := range secretKeys(200, 1) {
		sample = append(sample, times(2, key, "")...)
	}
	if key, _ := ByLoad(sample, testSpan); key == nil || len(key) > bytesMax {
		t.Errorf("by load: %q", key)
	}
}
