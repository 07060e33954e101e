package exposure

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestAvoidable(t *testing.T) {
	for _, c := range []struct {
		nodes          string // the first ones vote; "-" has no locality, and "!" is not usable
		voters, factor int
		want           string
	}{
		{"- - - -", 3, 3, ""},
		{"z=a z=b z=c z=a", 3, 3, ""},
		{"z=a z=a z=b z=c", 3, 3, "z=a"},
		{"z=a z=a z=b !z=c", 3, 3, ""},
		{"z=a z=a z=b z=b", 3, 3, ""},
		{"z=a z=a z=b -", 3, 3, ""},
		{"z=a z=b z=c", 1, 3, ""},
		{"z=a z=a z=a z=b z=c", 5, 3, "z=a"},
		{"z=a z=a z=a z=b z=c", 5, 5, ""},
		{"r=1,z=a r=1,z=b r=2,z=a", 3, 3, ""},
		{"r=1,z=a r=1,z=b r=2,z=a r=3,z=a", 3, 3, "r=1"},
		{"r=1,z=a r=1,z=a r=2,z=a r=3,z=a", 3, 3, "r=1,z=a"},
	} {
		var nodes []Node
		var ids []shard.NodeID
		for i, text := range strings.Fields(c.nodes) {
			ids = append(ids, shard.NodeID(i+1))
			nodes = append(nodes, Node{ids[i], shard.Locality(strings.TrimLeft(text, "-!")), text[0] != '!'})
		}
		if got := NewTiers(nodes).Avoidable(ids[:c.voters], c.factor); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
