//go:build releases

package upgrade

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// TestRollingUpgradeOfMembers upgrades three members of `kiloraft etcd` one by one, takes one back, and finalizes. No
// operation of etcd's client may fail, and the member IDs from before the upgrade stay valid.
func TestRollingUpgradeOfMembers(t *testing.T) {
	t.Parallel()
	old := lastRelease(t)
	c, peers, start := startMembers(t, old)
	clients := c.startLoads(loadConfig{name: "etcd", program: todaysLoad, etcd: true, workers: *workers, rate: lightRate})
	restart := func(binary string, members ...int) {
		for _, i := range members {
			clients.progress()
			c.Nodes[i].Stop()
			start(i, binary)
			c.Nodes[i].AwaitReady()
		}
	}
	members := membersAt(t, c.Nodes[0])
	former := listMembers(t, members)
	restart(today, 0, 1, 2)
	if listed := listMembers(t, members); listed[2].ID != former[2].ID {
		t.Errorf("before the finalization, member %x has become %x", former[2].ID, listed[2].ID)
	}
	restart(old, 0)
	restart(today, 0)
	var s struct{ To clusterversion.Version }
	err := releasetest.Run(t, today, "upgrade", "finalize", "-o", "json", "--endpoints", peers[0], "--timeout",
		releasetest.Patience.String(), "--certs-dir", filepath.Join(c.Nodes[0].Store, "member")).Decode(&s)
	if err != nil || s.To != clusterversion.Newest {
		t.Fatalf("the finalization: %+v, %v", s, err)
	}
	restart(today, 1)
	releasetest.Eventually(t, func() error {
		q := &etcdpb.MemberUpdateRequest{ID: former[2].ID, PeerURLs: former[2].PeerURLs}
		r, err := members.MemberUpdate(t.Context(), q)
		if err == nil && r.Members[2].ID >= 1<<53 {
			err = fmt.Errorf("after the finalization, a double cannot hold member ID %x", r.Members[2].ID)
		}
		return err
	})
	clients.progress()
	t.Logf("none failed of %v", clients.finish()[0])
}

func membersAt(t *testing.T, n *node) etcdpb.ClusterClient {
	conn, err := grpc.NewClient("passthrough:///"+n.Address, grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return etcdpb.NewClusterClient(conn)
}

func listMembers(t *testing.T, c etcdpb.ClusterClient) (members []*etcdpb.Member) {
	releasetest.Eventually(t, func() error {
		r, err := c.MemberList(t.Context(), &etcdpb.MemberListRequest{Linearizable: true})
		members = r.GetMembers()
		return err
	})
	return members
}

// startMembers starts three members, and returns their peer addresses and a function that starts one again.
func startMembers(t *testing.T, old string) (c *cluster, peers []string, start func(i int, binary string)) {
	c = newCluster(t, releasetest.NewNode(t), releasetest.NewNode(t), releasetest.NewNode(t))
	var list []string
	for i := range c.Nodes {
		peers = append(peers, porttest.Reserve(t))
		list = append(list, fmt.Sprintf("m%d=http://%s", i, peers[i]))
	}
	start = func(i int, binary string) {
		n, peer := c.Nodes[i], "http://"+peers[i]
		n.LogFile = filepath.Join(t.TempDir(), "log")
		err := n.Exec(binary, "etcd", "--name", fmt.Sprint("m", i), "--data-dir", n.Store,
			"--listen-client-urls", "http://"+n.Address, "--advertise-client-urls", "http://"+n.Address,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--listen-metrics-urls", "http://"+n.HTTP,
			"--initial-cluster", strings.Join(list, ","), "--auto-compaction-retention", "8")
		if err != nil {
			t.Fatal(err)
		}
		n.Node.Process().EndWithTest(t)
	}
	for i := range c.Nodes {
		start(i, old)
	}
	for _, n := range c.Nodes {
		n.AwaitReady()
	}
	return c, peers, start
}
