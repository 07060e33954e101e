package words

import (
	"testing"
	"time"
)

func TestTexts(t *testing.T) {
	for _, c := range [][2]string{
		{Count(999), "999"}, {Count(1000), "1,000"}, {Count(uint64(1234567)), "1,234,567"},
		{Plural(0, "key"), "0 keys"}, {Plural(1, "key"), "1 key"}, {Plural(2000, "key"), "2,000 keys"}, {PlainPlural(2000, "key"), "2000 keys"},
		{IDs("node", []int{3}), "node 3"}, {IDs("node", []int{2, 3}), "nodes 2, 3"},
		{Size(1023), "1023 B"}, {Size(3 << 29), "1.5 GiB"}, {Size(100 << 20), "100 MiB"},
		{Size(0), "0 B"}, {Size(1024), "1.0 KiB"}, {Size(1<<20 - 1), "1.0 MiB"}, {Size(61 << 20), "61.0 MiB"}, {Size(1932735283), "1.8 GiB"},
		{Size(500 << 30), "500 GiB"}, {Size(1 << 63), "8.0 EiB"},
		{Duration(10 * time.Second), "10s"}, {Duration(time.Minute), "1m"}, {Duration(time.Hour), "1h"},
		{Duration(90 * time.Second), "1m30s"}, {Duration(10 * time.Minute), "10m"}, {Duration(2 * time.Hour), "2h"},
		{Elapsed(0.4), "0s"}, {Elapsed(59), "59s"}, {Elapsed(130), "2m 10s"}, {Elapsed(3 * 3600), "3h 0m"}, {Elapsed(3*86400 + 4*3600 + 59), "3d 4h"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
