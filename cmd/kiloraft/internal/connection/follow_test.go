package connection

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// fakeNode answers Status with its own number as that of the nodes.
type fakeNode struct {
	pb.UnimplementedClusterServer
	id      uint64
	address string
	stop    func()
	info    atomic.Pointer[pb.InfoResponse]
	cutOff  atomic.Bool // it answers Info, and nothing else
	// probes is the number of calls of ListSettings that Status waits for. It then answers with the seconds that its
	// caller has given it, as the number of shards.
	probes atomic.Int32
}

func (n *fakeNode) ListSettings(ctx context.Context, _ *pb.ListSettingsRequest) (*pb.ListSettingsResponse, error) {
	if n.cutOff.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	n.probes.Add(-1)
	return &pb.ListSettingsResponse{}, nil
}

func (n *fakeNode) Info(context.Context, *pb.InfoRequest) (*pb.InfoResponse, error) {
	return n.info.Load(), nil
}

func (n *fakeNode) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	if n.cutOff.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	deadline, _ := ctx.Deadline()
	seconds := uint64(time.Until(deadline).Seconds())
	for n.probes.Load() > 0 && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	return &pb.StatusResponse{Nodes: n.id, Shards: seconds}, nil
}

func startFakeNodes(t *testing.T, count uint64) (nodes []*fakeNode) {
	for id := range count {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		rpc := grpc.NewServer()
		n := &fakeNode{id: id, address: l.Addr().String(), stop: rpc.Stop}
		pb.RegisterClusterServer(rpc, n)
		go func() { _ = rpc.Serve(l) }()
		t.Cleanup(rpc.Stop)
		nodes = append(nodes, n)
	}
	return nodes
}

func formCluster(id string, nodes ...*fakeNode) {
	info := &pb.InfoResponse{ClusterId: []byte(id), NewestClusterVersion: uint32(clusterversion.Newest)}
	for _, n := range nodes {
		info.Nodes = append(info.Nodes, &pb.NodeAddress{NodeId: n.id, Address: n.address})
	}
	for _, n := range nodes {
		n.info.Store(info)
	}
}

func dialFollowing(t *testing.T, address string) *Conn {
	c, err := Dial(Target{Endpoints: []string{address}, Creds: certs.Plaintext(), Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.Follow(nil)
	return c
}

func expectAnswer(t *testing.T, c *Conn, n *fakeNode) {
	t.Helper()
	if s, err := c.Status(t.Context()); err != nil || s.Nodes != n.id {
		t.Fatalf("node %d has answered, with %v; want node %d", s.GetNodes(), err, n.id)
	}
}

func TestFollowOutlivesEveryNode(t *testing.T) {
	nodes := startFakeNodes(t, 5)
	formCluster("a", nodes[0])
	c := dialFollowing(t, nodes[0].address)
	for i, n := range nodes[:4] {
		expectAnswer(t, c, n)
		formCluster("a", n, nodes[i+1])
		expectAnswer(t, c, n)
		n.stop()
	}
	expectAnswer(t, c, nodes[4])
	if n := len(c.follower.spares); n > 2 {
		t.Errorf("%d connections are kept", n)
	}
}

func TestFollowLeavesANodeThatIsCutOff(t *testing.T) {
	nodes := startFakeNodes(t, 2)
	formCluster("a", nodes...)
	c := dialFollowing(t, nodes[0].address)
	expectAnswer(t, c, nodes[0])
	nodes[0].cutOff.Store(true)
	for c.follower.silent == nil { // a busy machine may not even greet in that time
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		_, _ = c.Status(ctx)
		cancel()
	}
	expectAnswer(t, c, nodes[1])
	expectAnswer(t, c, nodes[1])
}

func TestFollowNeverCallsAnotherCluster(t *testing.T) {
	nodes := startFakeNodes(t, 2)
	formCluster("a", nodes...)
	c := dialFollowing(t, nodes[0].address)
	expectAnswer(t, c, nodes[0])
	formCluster("b", nodes[0])
	expectAnswer(t, c, nodes[1])
	formCluster("b", nodes...)
	if _, err := c.Status(t.Context()); err == nil || !strings.Contains(err.Error(), "not part of the cluster") {
		t.Errorf("the call ends with %v", err)
	}
}

// As an import that follows etcd, and calls when it ends.
func TestFollowLearnsFromTheClient(t *testing.T) {
	cluster := clustertest.Start(t, clustertest.Config{Nodes: 3})
	c := dialFollowing(t, cluster.Endpoints[0])
	c.Follow(cluster.Client())
	cluster.StopNode(0)
	if _, err := c.ListNodes(t.Context()); err != nil {
		t.Error(err)
	}
}
