package rpc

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

	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

func TestClientsCannotUseUpTheBudgetOfNodesAndAdmins(t *testing.T) {
	served := grpc.NewServer()
	defer served.Stop()
	control := NewControl(served, ControlConfig{
		Admit:           admitAll,
		Privileged:      func(ctx context.Context) bool { return metadata.ValueFromIncomingContext(ctx, "privileged") != nil },
		RequestBytesMax: func(string) int { return 100 },
	})
	healthpb.RegisterHealthServer(control, health.NewServer())
	exhaust(t, control.cfg.Budget(t.Context()))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = served.Serve(l) }()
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

func admitAll(context.Context, string) (authn.Caller, error) { return authn.Trusted, nil }

// exhaust reserves the last byte of a budget, by connections that end with the test.
func exhaust(t *testing.T, b *admission.Budget) {
	for bytes := 1 << 20; bytes > 0; {
		memory := b.Connection(context.WithValue(t.Context(), t, bytes)).NewReservation()
		if memory.Reserve(bytes) != nil {
			bytes /= 2
		}
	}
}
