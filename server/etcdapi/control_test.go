package etcdapi

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

func TestClientsCannotUseUpTheBudgetOfNodesAndAdmins(t *testing.T) {
	rpc := grpc.NewServer()
	defer rpc.Stop()
	control := NewControl(rpc, ControlConfig{
		Admit:           admitAll,
		Privileged:      func(ctx context.Context) bool { return metadata.ValueFromIncomingContext(ctx, "privileged") != nil },
		RequestBytesMax: func(string) int { return 100 },
	})
	healthpb.RegisterHealthServer(control, health.NewServer())
	exhaust(t, control.registrar.budget)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = rpc.Serve(l) }()
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for ctx, want := range map[context.Context]codes.Code{t.Context(): codes.ResourceExhausted, metadata.AppendToOutgoingContext(t.Context(), "privileged", "1"): codes.OK} {
		if _, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{}); status.Code(err) != want {
			t.Errorf("%v, want %v", err, want)
		}
	}
}
