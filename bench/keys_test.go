package bench

import (
	"bytes"
	"testing"
)

func TestKeys(t *testing.T) {
	seen := map[string]bool{}
	firstBytes := map[byte]int{}
	c := config(Put)
	k := newKeyBuilder(&c)
	const n = 20_000
	for i := range uint64(n) {
		key := k.key(i)
		if len(key) != 32 || seen[string(key)] {
			t.Fatalf("key %d is %q", i, key)
		}
		seen[string(key)] = true
		firstBytes[key[0]]++
	}
	for b := range 256 {
		if c := firstBytes[byte(b)]; c < n/256/2 || c > n/256*2 {
			t.Errorf("%d of %d keys begin with byte %d", c, n, b)
		}
	}
	if got := string(k.key(1e12 - 1)[8:]); got != "000000000000999999999999" {
		t.Errorf("the last key is %q", got)
	}
	if got := testing.AllocsPerRun(100, func() { k.key(12345) }); got != 0 {
		t.Errorf("a key costs %g allocations", got)
	}
}

// All keys of benchmarks are in one range, so that it can be removed.
func TestKeysHaveThePrefix(t *testing.T) {
	for _, d := range Distributions {
		c := config(Put)
		c.Distribution, c.Keys, c.Prefix = d, 1e12, "kiloraft-bench/"
		start, end := c.Range()
		k := newKeyBuilder(&c)
		seen := map[string]bool{}
		for i := range uint64(2000) {
			key := string(k.key(i + 1e12 - 2000))
			if len(key) != keyBytes || seen[key] || key < string(start) || key >= string(end) {
				t.Fatalf("%s: key %d is %q", d, i, key)
			}
			seen[key] = true
		}
	}
	if start, end := (&Config{}).Range(); start != nil || end != nil {
		t.Errorf("the range without a prefix is %q to %q", start, end)
	}
}

func TestKeysWithAPrefixArePrintable(t *testing.T) {
	for _, d := range Distributions {
		c := config(Put)
		c.Distribution, c.Keys, c.Prefix = d, 1e12, "kiloraft-bench/"
		k := newKeyBuilder(&c)
		keys := append(c.SplitKeys(8), c.SplitKeys(2000)...)
		for i := range uint64(1000) {
			keys = append(keys, bytes.Clone(k.key(i)))
		}
		for _, key := range keys {
			if len(bytes.Trim(key[len(c.Prefix):], "0123456789abcdef")) > 0 {
				t.Fatalf("%s: a key is %q", d, key)
			}
		}
		if got := testing.AllocsPerRun(100, func() { k.key(12345) }); got != 0 {
			t.Errorf("%s: a key costs %g allocations", d, got)
		}
	}
}

// The comparisons with etcd rely on it: their shards divide the whole byte range.
func TestKeysWithoutAPrefixSpreadOverAllBytes(t *testing.T) {
	c := config(Put)
	c.Distribution = Uniform
	k, first := newKeyBuilder(&c), map[byte]bool{}
	for i := range uint64(10_000) {
		first[k.key(i)[0]] = true
	}
	if splits := c.SplitKeys(2); len(first) != 256 || string(splits[0]) != "\x80\x00" {
		t.Errorf("keys begin with %d different bytes, and are split at %q", len(first), splits)
	}
}

func TestSplitKeys(t *testing.T) {
	for _, d := range Distributions {
		c := config(Put)
		c.Distribution, c.Keys, c.Prefix = d, 10_000, "p/"
		const parts = 7
		splits := c.SplitKeys(parts)
		counts := make([]int, parts)
		k := newKeyBuilder(&c)
		for i := range c.Keys {
			part := 0
			for _, s := range splits {
				if bytes.Compare(k.key(i), s) >= 0 {
					part++
				}
			}
			counts[part]++
		}
		for _, n := range counts {
			if len(splits) != parts-1 || n < 1200 || n > 1700 {
				t.Errorf("%s: %q divide the keys into %v", d, splits, counts)
				break
			}
		}
	}
}

func TestSplitKeysOfManyParts(t *testing.T) {
	c := config(Put)
	c.Distribution, c.Prefix = Uniform, "p/"
	for parts, first := range map[int]string{2: "p/8000", 1001: "p/0041", 100_000: "p/0000a7c5"} {
		splits := c.SplitKeys(parts)
		if len(splits) != parts-1 || string(splits[0]) != first {
			t.Errorf("%d parts: %d keys, of which the first is %q", parts, len(splits), splits[0])
		}
		for i := 1; i < len(splits); i++ {
			if bytes.Compare(splits[i-1], splits[i]) >= 0 {
				t.Fatalf("%d parts: %q follows %q", parts, splits[i], splits[i-1])
			}
		}
	}
}
