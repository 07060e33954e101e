package driver

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

func TestHowManyNodesMustFindANodeSlow(t *testing.T) {
	for name, c := range map[string]struct {
		others, slow, thin int
		want               bool
	}{
		"one of two finds it slow":        {2, 1, 0, false},
		"both find it slow":               {2, 2, 0, true},
		"one of two finds its link thin":  {2, 0, 1, true},
		"one of four finds its link thin": {4, 0, 1, false},
		"two of four find its link thin":  {4, 0, 2, true},
		"a majority with either reason":   {4, 2, 1, true},
		"it is alone":                     {0, 0, 0, false},
	} {
		d := &Driver{nodes: nodeTable{byID: map[shard.NodeID]*nodeState{1: {everSeen: true}}}}
		for i := range c.others {
			other := d.nodes.get(shard.NodeID(2 + i))
			other.everSeen = true
			if i < c.slow+c.thin {
				other.slowPeers = []SlowPeer{{Node: 1, Since: time.Second, ThinLink: i < c.thin}}
			}
		}
		if slowFor := d.slowFor(1, 0); (slowFor == time.Second) != c.want {
			t.Errorf("%s: it has been slow for %v", name, slowFor)
		}
	}
}
