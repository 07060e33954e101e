package bulkload

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// parsePins reads text like "a/:r=eu b/:", in which a pin without a locality is one to node 1.
func parsePins(t *testing.T, text string) *pins.Set {
	t.Helper()
	var all []*pins.Pin
	for field := range strings.FieldsSeq(text) {
		prefix, locality, _ := strings.Cut(field, ":")
		pin := &pins.Pin{Prefix: prefix, Locality: shard.Locality(locality), Leader: 1}
		if locality == "" {
			pin.Nodes = []shard.NodeID{1}
		}
		all = append(all, pin)
	}
	set, err := pins.NewSet(all...)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func TestPlanPins(t *testing.T) {
	for _, c := range []struct{ name, wanted, present, copied, want string }{
		{"a new cluster", "a/:r=eu a/b/:r=us c/:", "", "", "+a/:r=eu +a/b/:r=us"},
		{"the same pins", "a/:r=eu a/b/:r=us a/c/:", "a/:r=eu a/b/:r=us a/c/:", "", ""},
		{"a narrower locality", "a/:r=eu", "a/:r=eu,z=1", "", ""},
		{"a wider locality", "a/:r=eu,z=1", "a/:r=eu", "", "refused"},
		{"another locality", "a/:r=eu", "a/:r=us", "", "refused"},
		{"a pin to nodes", "a/:r=eu", "a/:", "", "refused"},
		{"a nested pin elsewhere", "a/:r=eu", "a/b/:r=us", "", "refused"},
		{"a pin elsewhere for keys of a pin to nodes", "a/:r=eu a/b/:", "a/b/:r=us", "", "refused"},
		{"an enclosing pin inside", "a/b/:r=eu", "a/:r=eu", "", ""},
		{"an enclosing pin elsewhere", "a/b/:r=eu", "a/:r=us", "", "refused"},
		{"a wider enclosing pin", "a/b/:r=eu,z=1", "a/:r=eu", "", "+a/b/:r=eu,z=1"},
		{"an enclosing pin to nodes", "a/b/:r=eu", "a/:", "", "+a/b/:r=eu"},
		{"an interrupted copy", "a/:r=eu a/b/:r=us", "a/:r=eu", "", "+a/b/:r=us"},
		{"a changed copy", "a/:r=us", "a/:r=eu", "a/:r=eu", "+a/:r=us"},
		{"a removed copy", "", "a/:r=eu b/:r=eu", "a/:r=eu", "-a/"},
		{"a copy that is now pinned to nodes", "a/:", "a/:r=eu", "a/:r=eu", "-a/"},
		{"a copy that the operator has changed", "", "a/:r=eu,z=1", "a/:r=eu", ""},
		{"a copy that gives way to a nested pin", "a/b/:r=eu", "a/:r=eu", "a/:r=eu", "+a/b/:r=eu -a/"},
	} {
		plan, err := planPins(parsePins(t, c.wanted), parsePins(t, c.present), parsePins(t, c.copied).All())
		var got []string
		for _, p := range plan.Set {
			got = append(got, fmt.Sprintf("+%s:%s", p.Prefix, p.Locality))
			if p.Leader != 0 {
				t.Errorf("%s: the ID of a leader is copied", c.name)
			}
		}
		for _, p := range plan.Remove {
			got = append(got, "-"+p.Prefix)
		}
		if errors.Is(err, ErrPins) {
			got = []string{"refused"}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %q, %v; want %q", c.name, got, err, c.want)
		}
	}
}

func TestAShardIsOutsideUntilItIsSplitAndHasLostItsLastLearner(t *testing.T) {
	set := parsePins(t, "a:r=eu")
	nodes := []*pb.NodeInfo{{Id: 1, Locality: "r=eu,z=1"}, {Id: 2, Locality: "r=us"}}
	for _, c := range []struct {
		end     string
		learner uint64
		outside bool
	}{{"b", 1, false}, {"c", 1, true}, {"b", 2, true}, {"b", 3, true}} {
		d := &pb.Descriptor{Start: shard.UserKey([]byte("a")), End: shard.UserKey([]byte(c.end)),
			Replicas: []*pb.Replica{{Node: 1}, {Node: c.learner, Role: uint32(shard.Learner)}}}
		if got := findOutside(set, set, nodes, []*pb.ShardInfo{{Descriptor_: d}}); (len(got) > 0) != c.outside {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestKeysOfAPinToNodesWaitForTheLocalityAroundIt(t *testing.T) {
	wanted := parsePins(t, "a:r=eu ab:")
	nodes := []*pb.NodeInfo{{Id: 1, Locality: "r=us"}}
	d := &pb.Descriptor{Start: shard.UserKey([]byte("ab")), End: shard.UserKey([]byte("ac")),
		Replicas: []*pb.Replica{{Node: 1}}}
	for present, outside := range map[string]bool{"a:r=eu": true, "a:r=eu ab:": false} {
		got := findOutside(wanted, parsePins(t, present), nodes, []*pb.ShardInfo{{Descriptor_: d}})
		if (len(got) > 0) != outside {
			t.Errorf("with %s: %v", present, got)
		}
	}
}
