package server_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// clusterHeader is repeated here, because releases must agree on it.
const clusterHeader = "kiloraft-cluster"

func (n *etcdNode) clusterID() shard.ClusterID {
	return must(api.ToClusterID(must(pb.NewClusterClient(n.conn).Info(n.t.Context(), &pb.InfoRequest{})).ClusterId))
}

func TestPeerCallsOfAnotherClusterAreRefused(t *testing.T) {
	n := newEtcdNodes(t, 1, 1)[0]
	startEtcdNodes(n)
	from := func(id shard.ClusterID) context.Context {
		return metadata.AppendToOutgoingContext(t.Context(), clusterHeader, id.String())
	}
	for _, m := range pb.Peer_ServiceDesc.Methods {
		method := "/" + pb.Peer_ServiceDesc.ServiceName + "/" + m.MethodName
		err := n.conn.Invoke(from(clusterid.Fork(n.clusterID(), 1)), method, &emptypb.Empty{}, &emptypb.Empty{})
		if err == nil || !strings.Contains(err.Error(), "belongs to another cluster") {
			t.Errorf("%s: %v", method, err)
		}
	}
	for _, ctx := range []context.Context{from(n.clusterID()), t.Context()} { // the second names no cluster
		must(pb.NewPeerClient(n.conn).NodeReport(ctx, &pb.NodeReportRequest{}))
	}
}

func TestPeerCallsNameTheirCluster(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 2, 2)
	a, b := nodes[0], nodes[1]
	startEtcdNodes(a, b)
	want := []string{a.clusterID().String()}
	b.stop()
	waiting, end := context.WithTimeout(t.Context(), time.Minute)
	defer end()
	headers := make(chan []string, 1)
	successor := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(s); method == pb.Peer_NodeReport_FullMethodName {
			select {
			case headers <- metadata.ValueFromIncomingContext(s.Context(), clusterHeader):
				end()
			default:
			}
		}
		return shard.ErrUnavailable
	}))
	defer successor.Stop()
	go func() { _ = successor.Serve(must(net.Listen("tcp", b.cfg.Listen))) }()
	for waiting.Err() == nil {
		_, _ = pb.NewClusterClient(a.conn).Status(waiting, &pb.StatusRequest{})
	}
	if len(headers) == 0 {
		t.Fatal("no report was asked for")
	}
	if got := <-headers; !slices.Equal(got, want) {
		t.Errorf("the call names %q, want %q", got, want)
	}
}
