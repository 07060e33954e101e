package connection

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/client/login"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Target is the nodes that a command talks to, and the credentials for them.
type Target struct {
	Endpoints []string
	Creds     credentials.TransportCredentials
	User      *login.Login  // nil: none
	CertsDir  string        // empty: plaintext
	Timeout   time.Duration // of a call; 0: until its context ends
	ForBackup bool          // the client of OpenClient backs up, restores or imports; see api.ForBackup

	Expected    *ExpectedCluster  // nil: any cluster
	DialOptions []grpc.DialOption // of all connections
}

// at returns the target for one address, with the same credentials.
func (t Target) at(address string) Target {
	t.Endpoints = []string{address}
	return t
}

// CheckPlaintext refuses an address that is not on this machine if there are no certificates.
func (t Target) CheckPlaintext(address string) error {
	if t.CertsDir == "" && !IsLoopback(address) {
		return fmt.Errorf("its address %s is not a loopback address, so it requires TLS", address)
	}
	return nil
}

// Conn calls the services Cluster, Admin and Auth at whichever endpoint answers.
type Conn struct {
	Target
	endpoints []*endpoint
	follower  *follower // nil: calls go to the endpoints alone; see Follow
}

// endpoint is the connection to one address.
type endpoint struct {
	address string
	conn    *grpc.ClientConn
	watched certs.MonitoredCredentials // explain a failed handshake
}

// Dial returns a Conn, which the caller closes. An endpoint is connected to when it is
// first called. A node that is too old for this program is refused then.
func Dial(t Target, options ...grpc.DialOption) (*Conn, error) {
	c := &Conn{Target: t}
	for _, address := range t.Endpoints {
		e, err := t.dial(address, options...)
		if err != nil {
			c.Close()
			return nil, fmt.Errorf("%s: %w", address, err)
		}
		c.endpoints = append(c.endpoints, e)
	}
	return c, nil
}

func (t Target) dial(address string, options ...grpc.DialOption) (*endpoint, error) {
	watched := certs.Monitor(t.Creds)
	check := []grpc.DialOption{grpc.WithChainUnaryInterceptor(new(versionCheck).intercept)}
	options = slices.Concat(check, dialer.Options(), t.User.DialOptions(), t.DialOptions, options)
	conn, err := grpc.NewClient("passthrough:///"+address, append(options, grpc.WithTransportCredentials(watched))...)
	return &endpoint{address, conn, watched}, err
}

// Close closes the connections to all endpoints.
func (c *Conn) Close() {
	for _, e := range c.endpoints {
		_ = e.conn.Close() // all calls have ended
	}
	if c.follower != nil {
		c.follower.close()
	}
}

// CallCluster calls a method of the service Cluster, which reads the cluster's state.
func CallCluster[Q, R any](ctx context.Context, c *Conn, method func(kiloraftpb.ClusterClient, context.Context, *Q, ...grpc.CallOption) (*R, error), request *Q) (*R, error) {
	return CallAnyEndpoint(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (*R, error) {
		return method(kiloraftpb.NewClusterClient(conn), ctx, request)
	})
}

// CallAdmin calls a method of the service Admin, which changes the cluster.
func CallAdmin[Q, R any](ctx context.Context, c *Conn, method func(kiloraftpb.AdminClient, context.Context, *Q, ...grpc.CallOption) (*R, error), request *Q) (*R, error) {
	r, err := CallAnyEndpoint(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (*R, error) {
		return method(kiloraftpb.NewAdminClient(conn), ctx, request)
	})
	return r, withFlag(err)
}

// withFlag names the flag in a refusal of the service Admin.
func withFlag(err error) error {
	invalid, _ := errors.AsType[*shard.InvalidError](err)
	switch shard.RefusedInput(err) {
	case shard.InputSourceNode:
		return &shard.InvalidError{Field: "--from", Reason: invalid.Reason}
	case shard.InputTargetNode:
		return &shard.InvalidError{Field: "--to", Reason: invalid.Reason}
	case shard.InputSplitKeys:
		return &shard.InvalidError{Field: "--at", Reason: invalid.Reason}
	case shard.InputDoneDrain:
		return fmt.Errorf("%w: run `kiloraft node drain NODE --undo`", err)
	}
	return err
}

// Status returns the cluster's health, and its nodes.
func (c *Conn) Status(ctx context.Context) (*kiloraftpb.StatusResponse, error) {
	return CallCluster(ctx, c, kiloraftpb.ClusterClient.Status, &kiloraftpb.StatusRequest{})
}

// StatusWithShards also returns all shards, from the same reports of the nodes.
func (c *Conn) StatusWithShards(ctx context.Context) (*kiloraftpb.StatusResponse, error) {
	return CallCluster(ctx, c, kiloraftpb.ClusterClient.Status, &kiloraftpb.StatusRequest{Shards: true})
}

// Callers returns who has called the nodes.
func (c *Conn) Callers(ctx context.Context, request *kiloraftpb.CallersRequest) (*kiloraftpb.CallersResponse, error) {
	return CallAnyEndpoint(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (*kiloraftpb.CallersResponse, error) {
		return kiloraftpb.NewDiagnosisClient(conn).Callers(ctx, request)
	})
}

// PlanSplit returns the keys that divide a prefix or a shard evenly.
func (c *Conn) PlanSplit(ctx context.Context, q *kiloraftpb.PlanSplitRequest) (*kiloraftpb.PlanSplitResponse, error) {
	call := func(ctx context.Context, conn *grpc.ClientConn) (*kiloraftpb.PlanSplitResponse, error) {
		return kiloraftpb.NewDiagnosisClient(conn).PlanSplit(ctx, q)
	}
	return CallAnyEndpoint(ctx, c, call)
}

// ListNodes returns all nodes.
func (c *Conn) ListNodes(ctx context.Context) (*kiloraftpb.ListNodesResponse, error) {
	return CallCluster(ctx, c, kiloraftpb.ClusterClient.ListNodes, &kiloraftpb.ListNodesRequest{})
}

// ListShards returns the shards that the request selects.
func (c *Conn) ListShards(ctx context.Context, request *kiloraftpb.ListShardsRequest) (*kiloraftpb.ListShardsResponse, error) {
	return CallCluster(ctx, c, kiloraftpb.ClusterClient.ListShards, request)
}

// ListOperations returns the operations that run, and the last that ended.
func (c *Conn) ListOperations(ctx context.Context) (*kiloraftpb.ListOperationsResponse, error) {
	return CallCluster(ctx, c, kiloraftpb.ClusterClient.ListOperations, &kiloraftpb.ListOperationsRequest{})
}

// ListSettings returns all settings.
func (c *Conn) ListSettings(ctx context.Context) (*kiloraftpb.ListSettingsResponse, error) {
	return CallCluster(ctx, c, kiloraftpb.ClusterClient.ListSettings, &kiloraftpb.ListSettingsRequest{})
}

// ExplainPlacement asks about a shard, a node or, if both are 0, all shards that need something.
func (c *Conn) ExplainPlacement(ctx context.Context, shard, node uint64) (*kiloraftpb.ExplainPlacementResponse, error) {
	return CallCluster(ctx, c, kiloraftpb.ClusterClient.ExplainPlacement, &kiloraftpb.ExplainPlacementRequest{Shard: shard, Node: node})
}

// IsLoopback reports whether an address can only lead to this machine.
func IsLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// OpenClient returns a client for keys and values, which the caller closes.
func OpenClient(ctx context.Context, t Target) (*client.Client, error) {
	options := slices.Concat(t.User.DialOptions(), t.DialOptions)
	if t.ForBackup {
		options = append(options, api.ForBackup())
	}
	c, err := client.Open(ctx, client.Options{Endpoints: t.Endpoints, Dialer: router.NewGRPCDialer(t.Creds, options...), DialTimeout: t.Timeout, Timeout: t.Timeout})
	if err != nil {
		return nil, err
	}
	if err := t.Expected.check(c.Cluster()); err != nil { // a client stays with its first cluster
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// grpcConnectionError matches gRPC's text for a failed connection. Its group is the cause.
var grpcConnectionError = regexp.MustCompile(`(?:(?:last connection|latest balancer) error: )?connection error: desc = "(?:transport: )?(?:Error while dialing: )?(?:dial tcp \S+: )?(?:connect: )?([^"]*)"`)

// PlainText returns the text of an error on one line and without gRPC's words.
func PlainText(text string) string {
	text = grpcConnectionError.ReplaceAllString(text, "$1")
	return strings.TrimSpace(strings.ReplaceAll(text, "\n", "; "))
}
