package shard

import (
	"testing"
)

func TestSeparator(t *testing.T) {
	for _, c := range [][3]string{
		{"", "abc", "a"}, {"abc", "abd", "abd"}, {"ab", "abcd", "abc"}, {"a\xff\xff", "b\x00", "b"}, {"a", "a\x00", "a\x00"},
		{"uploads/85ff", "uploads/8624", "uploads/86"},
	} {
		if got := Separator([]byte(c[0]), []byte(c[1])); string(got) != c[2] {
			t.Errorf("between %q and %q: %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
