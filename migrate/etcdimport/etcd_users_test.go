package etcdimport

import (
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// laggingMember has not applied the first login when its token arrives.
type laggingMember struct {
	pb.UnimplementedMaintenanceServer
	calls atomic.Int32
}

func (m *laggingMember) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	if m.calls.Add(1) == 1 {
		return rpctypes.ErrGRPCInvalidAuthToken
	}
	return stream.Send(&pb.SnapshotResponse{Blob: []byte("users")})
}

func TestDownloadOutlastsAMemberThatLacksTheToken(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	member := grpc.NewServer()
	pb.RegisterMaintenanceServer(member, &laggingMember{})
	go member.Serve(listener)
	defer member.Stop()
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var file strings.Builder
	etcd := running{conn: conn, timeout: time.Minute}
	if err := etcd.download(t.Context(), &file, func(Progress) {}); err != nil || file.String() != "users" {
		t.Errorf("the file has %q: %v", file.String(), err)
	}
}
