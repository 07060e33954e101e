package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/server/etcdapi"
	"github.com/kiloraft/kiloraft/shard"
)

// A program of another module can set Admit, but neither a policy nor an authenticator.
func TestAdmitAloneServesEtcdsAPI(t *testing.T) {
	own := succeed(client.Open(t.Context(), client.Options{Endpoints: startEtcd(t, 1).Endpoints()}))
	defer own.Close()
	member := &snapshotMember{dir: t.TempDir(), room: 1 << 30, afterKey: func() {}}
	rpc, l := grpc.NewServer(), succeed(net.Listen("tcp", "127.0.0.1:0"))
	etcdapi.New(etcdapi.Config{Client: own, Member: member, Log: slog.New(slog.DiscardHandler),
		MetaLeader: func() (shard.NodeID, uint64) { return 1, 1 },
		Admit: func(_ context.Context, method string) error {
			if method == etcdpb.KV_Range_FullMethodName || method == etcdpb.Watch_Watch_FullMethodName {
				return rpctypes.ErrGRPCPermissionDenied
			}
			return nil
		}}).Register(rpc)
	go func() { _ = rpc.Serve(l) }()
	defer rpc.Stop()
	ctx, conn := t.Context(), dial(t, l.Addr().String(), insecure.NewCredentials())

	succeed(etcdpb.NewKVClient(conn).Put(ctx, &etcdpb.PutRequest{Key: []byte("k")}))
	_, watchErr := succeed(etcdpb.NewWatchClient(conn).Watch(ctx)).Recv()
	for _, err := range []error{getKey(ctx, conn), watchErr} {
		if !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
			t.Errorf("a refused call: %v", err)
		}
	}
	auth := etcdpb.NewAuthClient(conn)
	_, err := auth.Authenticate(ctx, &etcdpb.AuthenticateRequest{Name: "root"})
	if !errors.Is(err, rpctypes.ErrGRPCAuthNotEnabled) || succeed(auth.AuthStatus(ctx, &etcdpb.AuthStatusRequest{})).Enabled {
		t.Errorf("authentication is not off: %v", err)
	}
	snapshot := succeed(etcdpb.NewMaintenanceClient(conn).Snapshot(ctx, &etcdpb.SnapshotRequest{}))
	for err = nil; err == nil; {
		_, err = snapshot.Recv()
	}
	if err != io.EOF {
		t.Errorf("a snapshot: %v", err)
	}
}
