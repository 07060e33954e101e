package infotest

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// ServeNode runs a node of a cluster until the test ends, and returns its address.
func ServeNode(t *testing.T, cluster shard.ClusterID, id shard.NodeID, nodes ...*pb.NodeAddress) string {
	return Serve(t, &pb.InfoResponse{ClusterId: cluster[:], NodeId: uint64(id), Nodes: nodes})
}

// Serve answers Cluster.Info with info until the test ends, and returns its address.
func Serve(t *testing.T, info *pb.InfoResponse) string {
	l, server := porttest.Listen(t), grpc.NewServer()
	pb.RegisterClusterServer(server, &infoServer{info: info})
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return l.Addr().String()
}

type infoServer struct {
	pb.UnimplementedClusterServer
	info *pb.InfoResponse
}

func (s *infoServer) Info(context.Context, *pb.InfoRequest) (*pb.InfoResponse, error) {
	return s.info, nil
}
