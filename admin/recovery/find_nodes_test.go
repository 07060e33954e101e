package recovery

import (
	"slices"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/infotest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// TestFindNodes searches for nodes 2 and 3, which were declared lost, from the store of node 1.
func TestFindNodes(t *testing.T) {
	cputest.Long(t)
	own, other := shard.ClusterID{7}, shard.ClusterID{8}
	gone, hangs := porttest.Reserve(t), porttest.Listen(t).Addr().String()
	moved := infotest.ServeNode(t, own, 2)
	knows := infotest.ServeNode(t, own, 4, &pb.NodeAddress{NodeId: 2, Address: moved}, &pb.NodeAddress{NodeId: 3, Address: gone})
	ignorant := infotest.ServeNode(t, own, 4)
	foreign := infotest.ServeNode(t, other, 2)
	empty := infotest.Serve(t, &pb.InfoResponse{Uninitialized: &pb.Uninitialized{Token: 5}})
	for _, c := range []struct {
		name    string
		book    map[shard.NodeID]string
		more    []string
		running []string // parts of the texts
		silent  []string
		others  bool
	}{
		{name: "all silent", book: map[shard.NodeID]string{2: gone}, silent: []string{"node 2 (last known at " + gone, "node 3"}},
		{name: "at its last address", book: map[shard.NodeID]string{2: moved}, running: []string{"node 2 runs at " + moved}, silent: []string{"node 3"}},
		{name: "moved, and the operator names the address", book: map[shard.NodeID]string{2: gone, 3: gone}, more: []string{moved},
			running: []string{"node 2 runs at " + moved}, silent: []string{"node 3 (last"}},
		{name: "moved, and another node knows the address", book: map[shard.NodeID]string{2: gone, 4: knows}, running: []string{"node 2 runs at " + moved},
			silent: []string{"node 3"}, others: true},
		{name: "silent, and another node answers", book: map[shard.NodeID]string{2: gone, 3: gone, 4: ignorant}, silent: []string{"node 2", "node 3"}, others: true},
		{name: "a node of another cluster at the address", book: map[shard.NodeID]string{2: foreign}, silent: []string{"node 2 (last", "node 3"}},
		{name: "a node with an empty store at the address", book: map[shard.NodeID]string{2: empty}, silent: []string{"node 2 (last", "node 3"}},
		{name: "another node at the address", book: map[shard.NodeID]string{2: ignorant}, silent: []string{"node 2 (last", "node 3"}, others: true},
		{name: "hangs", book: map[shard.NodeID]string{2: hangs}, running: []string{"where node 2 was"}, silent: []string{"node 3"}},
		{name: "something hangs where the operator looks", more: []string{hangs}, running: []string{"does not say who it is"}, silent: []string{"node 2", "node 3"}},
		{name: "a node that is not lost hangs", book: map[shard.NodeID]string{4: hangs}, silent: []string{"node 2", "node 3"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newNodeSearch(own, certs.Plaintext(), c.book, c.more)
			s.run(t.Context())
			got := s.result([]shard.NodeID{2, 3}, c.book)
			contains := func(text, part string) bool { return strings.Contains(text, part) }
			if !slices.EqualFunc(got.Running, c.running, contains) || !slices.EqualFunc(got.Silent, c.silent, contains) || len(got.Others) > 0 != c.others {
				t.Errorf("%+v", got)
			}
		})
	}
}
