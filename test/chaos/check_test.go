package main

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

func TestGapOrOverlap(t *testing.T) {
	user := func(id uint64, start, end string) localcluster.Shard {
		return localcluster.Shard{ID: id, Keyspace: "user", Start: start, End: end}
	}
	system := localcluster.Shard{ID: 1, Keyspace: "system"}
	for name, c := range map[string]struct {
		all  []localcluster.Shard
		want string
	}{
		"one shard":        {[]localcluster.Shard{system, user(2, "", "")}, ""},
		"three, unordered": {[]localcluster.Shard{user(4, "m", ""), system, user(2, "", "g"), user(3, "g", "m")}, ""},
		"a gap":            {[]localcluster.Shard{user(2, "", "g"), user(3, "h", "")}, `no shard starts at "g"`},
		"one twice":        {[]localcluster.Shard{user(2, "", "g"), user(3, "g", ""), user(4, "g", "")}, "both start"},
		"an overlap":       {[]localcluster.Shard{user(2, "", "g"), user(3, "g", ""), user(4, "k", "m")}, "overlap"},
		"a cycle":          {[]localcluster.Shard{user(2, "", "g"), user(3, "g", "k"), user(4, "k", "g")}, "no shard starts"},
		"no end":           {[]localcluster.Shard{user(2, "", "g")}, "no shard starts"},
	} {
		if got := gapOrOverlap(c.all); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
