package login

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// node has one user, whose password is "secret". Its health service stands for calls that need a token.
type node struct {
	pb.UnimplementedAuthServer
	healthpb.UnimplementedHealthServer
	address string
	hold    chan struct{} // not nil: a login sends on it, and never answers

	mu     sync.Mutex
	token  string // "": authentication is off
	logins int
}

func startNode(t *testing.T, n *node) *node {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	rpc := grpc.NewServer()
	pb.RegisterAuthServer(rpc, n)
	healthpb.RegisterHealthServer(rpc, n)
	go func() { _ = rpc.Serve(listener) }()
	t.Cleanup(rpc.Stop)
	n.address = listener.Addr().String()
	return n
}

func (n *node) Authenticate(ctx context.Context, q *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if n.hold != nil {
		n.hold <- struct{}{}
		<-ctx.Done()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch n.logins++; {
	case n.token == "":
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	case q.Password != "secret":
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	return &pb.AuthenticateResponse{Token: n.token}, nil
}

func (n *node) Check(ctx context.Context, _ *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch tokens := metadata.ValueFromIncomingContext(ctx, "token"); {
	case len(tokens) != 1:
		return nil, fmt.Errorf("%d tokens", len(tokens))
	case n.token != "" && tokens[0] != n.token:
		return nil, rpctypes.ErrGRPCInvalidAuthToken
	}
	return &healthpb.HealthCheckResponse{}, nil
}

func (n *node) Watch(q *healthpb.HealthCheckRequest, s healthpb.Health_WatchServer) error {
	r, err := n.Check(s.Context(), q)
	if err != nil {
		return err
	}
	return s.Send(r)
}

// setToken ends the earlier token, and returns the number of logins since the last call.
func (n *node) setToken(token string) (logins int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	logins, n.logins, n.token = n.logins, 0, token
	return logins
}

func (n *node) connect(t *testing.T, l *Login) healthpb.HealthClient {
	conn, err := grpc.NewClient("passthrough:///"+n.address, append(l.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return healthpb.NewHealthClient(conn)
}

func call(t *testing.T, c healthpb.HealthClient) error {
	_, err := c.Check(t.Context(), &healthpb.HealthCheckRequest{})
	return err
}

func receive(t *testing.T, c healthpb.HealthClient) error {
	s, err := c.Watch(t.Context(), &healthpb.HealthCheckRequest{})
	if err == nil {
		_, err = s.Recv()
	}
	return err
}

func TestConnectionsShareATokenAndRenewIt(t *testing.T) {
	n, l := startNode(t, &node{}), New("app", "secret")
	first, second := n.connect(t, l), n.connect(t, l)
	for _, next := range []string{"after authentication is switched on", "after an expiry", "last"} {
		if err := errors.Join(call(t, first), call(t, second), receive(t, second)); err != nil {
			t.Fatal(err)
		}
		if logins := n.setToken(next); logins != 1 {
			t.Errorf("%d logins before the token %q", logins, next)
		}
	}
	if err := receive(t, first); status.Code(err) != codes.Unavailable {
		t.Errorf("a stream with an expired token: %v", err)
	}
	if err := receive(t, first); err != nil {
		t.Errorf("the next stream: %v", err)
	}
}

func TestWrongPassword(t *testing.T) {
	c := startNode(t, &node{token: "token"}).connect(t, New("app", "guess"))
	for _, err := range []error{call(t, c), receive(t, c)} {
		if !errors.Is(err, router.ErrLoginFailed) || !errors.As(err, new(*shard.DeniedError)) || !strings.Contains(err.Error(), `"app"`) || strings.Contains(err.Error(), "guess") {
			t.Error(err)
		}
	}
}

// A user who gives NAME:PASSWORD may have forgotten a variable with another password.
func TestAPasswordInTheNameIsNotShown(t *testing.T) {
	err := call(t, startNode(t, &node{token: "token"}).connect(t, New("app:secret", "other")))
	if !errors.Is(err, router.ErrLoginFailed) || strings.Contains(err.Error(), "secret") || !strings.Contains(err.Error(), "colon") {
		t.Error(err)
	}
}

func TestSilentNodeHoldsUpNoOtherLogin(t *testing.T) {
	l, silent := New("app", "secret"), startNode(t, &node{hold: make(chan struct{})})
	waiting := silent.connect(t, l)
	go func() { _ = call(t, waiting) }()
	<-silent.hold
	if err := call(t, startNode(t, &node{token: "token"}).connect(t, l)); err != nil {
		t.Error(err)
	}
}
