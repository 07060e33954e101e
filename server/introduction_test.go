package server

import (
	"slices"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/infotest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// TestSameCluster starts a node whose store belongs to cluster 7, with several --join lists.
func TestSameCluster(t *testing.T) {
	own := shard.ClusterID{7}
	member, foreign, gone := infotest.ServeNode(t, own, 2), infotest.ServeNode(t, shard.ClusterID{8}, 1), porttest.Reserve(t)
	empty := infotest.Serve(t, &pb.InfoResponse{Uninitialized: &pb.Uninitialized{Token: 1}})
	peers := newPeerClient(certs.Plaintext())
	defer peers.close()
	for _, c := range []struct {
		name    string
		join    []string
		refused bool
	}{
		{"nothing", nil, false},
		{"another cluster", []string{foreign}, true},
		{"another cluster and an empty store", []string{foreign, empty}, true},
		{"both clusters", []string{foreign, member}, false},
		// All nodes of the right cluster start at the same time. If each refused to be the first one,
		// the cluster would never start.
		{"another cluster and a node that is down", []string{foreign, gone}, false},
		{"an empty store", []string{empty}, false},
	} {
		err := sameCluster(peers, "./n1", own, c.join)
		if refused := err != nil; refused != c.refused || refused && !strings.Contains(err.Error(), foreign) {
			t.Errorf("--join with %s: %v", c.name, err)
		}
	}
}

func TestAReusedJoinAddressIsNotTheOnlyOneChecked(t *testing.T) {
	known := map[shard.NodeID]storage.NodeAddress{1: {Address: "a"}, 2: {Address: "self"}, 3: {Address: "c"}}
	for join, want := range map[string]string{"": "", "self": "", "a": "a c", "a self": "a c", "x": "x", "a x": "a x"} {
		got := addressesToCheck(strings.Fields(join), known, "self")
		if slices.Sort(got); strings.Join(got, " ") != want {
			t.Errorf("with --join %q it asks %v, want %s", join, got, want)
		}
	}
}
