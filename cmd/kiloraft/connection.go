package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/internal/dialer"
	"github.com/kiloraft/kiloraft/shard"
)

// target is the nodes that a command talks to, and the credentials for them.
type target struct {
	endpoints []string
	creds     credentials.TransportCredentials
	certsDir  string        // empty: plaintext
	timeout   time.Duration // of a call; 0: until its context ends
}

// at returns the target for one address, with the same credentials.
func (t target) at(address string) target {
	t.endpoints = []string{address}
	return t
}

// checkPlaintext refuses an address that is not on this machine if there are no certificates.
func (t target) checkPlaintext(address string) error {
	if t.certsDir == "" && !isLoopback(address) {
		return fmt.Errorf("its address %s is not a loopback address, and plaintext is for those only", address)
	}
	return nil
}

// target returns the target that the global flags name.
func (a *app) target() (target, error) { return a.targetAt("--endpoints", a.global.endpoints) }

// targetAt returns the target with the endpoints that a flag names.
func (a *app) targetAt(flag string, endpoints []string) (target, error) {
	endpoints, err := a.nodeAddresses(flag, endpoints)
	if err != nil {
		return target{}, err
	}
	if len(endpoints) == 0 {
		return target{}, usagef("%s: it names no node", flag)
	}
	for _, e := range endpoints {
		if a.global.certsDir == "" && !isLoopback(e) {
			return target{}, usagef("%s: %s is not a loopback address and needs TLS: give --certs-dir", flag, e)
		}
	}
	creds, err := a.credentials()
	return target{endpoints, creds, a.global.certsDir, a.global.timeout}, err
}

// credentials returns the client certificate that the global flags name, or plaintext
// credentials without --certs-dir.
func (a *app) credentials() (credentials.TransportCredentials, error) {
	if a.global.certsDir == "" {
		if a.global.client != "" {
			return nil, usagef("--client: it names a certificate in --certs-dir, which is missing")
		}
		return certs.Plaintext(), nil
	}
	source, err := certs.OpenClient(a.global.certsDir, a.global.client, a.logger("warn"))
	var several *certs.SeveralClientsError
	if errors.As(err, &several) {
		return nil, usagef("--client is missing: %v", err)
	}
	if err != nil {
		return nil, fmt.Errorf("--certs-dir: %w", err)
	}
	return source.ClientCredentials(), nil
}

// withTimeout bounds ctx by --timeout.
func (a *app) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, a.global.timeout)
}

// runOnCluster returns the RunE of a command that asks or changes the cluster. run has
// --timeout to finish.
func (a *app) runOnCluster(run func(ctx context.Context, c *clusterConn, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return a.withCluster(cmd.Context(), func(ctx context.Context, c *clusterConn) error { return run(ctx, c, args) })
	}
}

// waitOnCluster is runOnCluster for a command that waits until the cluster has changed. run may
// take as long as that takes, unless --timeout is on the command line. Each call has --timeout.
func (a *app) waitOnCluster(run func(ctx context.Context, c *clusterConn, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		c, err := a.dial()
		if err != nil {
			return err
		}
		defer c.close()
		ctx := cmd.Context()
		if a.global.waitLimit > 0 {
			limited, cancel := context.WithTimeout(ctx, a.global.waitLimit)
			defer cancel()
			ctx = limited
		}
		return run(ctx, c, args)
	}
}

// withCluster calls do with a connection to the cluster. do has --timeout to finish.
func (a *app) withCluster(ctx context.Context, do func(context.Context, *clusterConn) error) error {
	c, err := a.dial()
	if err != nil {
		return err
	}
	defer c.close()
	ctx, cancel := a.withTimeout(ctx)
	defer cancel()
	return do(ctx, c)
}

// dial returns a connection to the nodes that the global flags name. The caller closes it.
func (a *app) dial() (*clusterConn, error) {
	t, err := a.target()
	if err != nil {
		return nil, err
	}
	return dial(t)
}

// clusterConn calls the services Cluster and Admin at whichever endpoint answers.
type clusterConn struct {
	target
	conns   []*grpc.ClientConn           // by endpoint
	watched []certs.MonitoredCredentials // by endpoint: credentials that explain a failed handshake
}

// dial returns a clusterConn, which the caller closes. An endpoint is connected to when it is
// first called.
func dial(t target, options ...grpc.DialOption) (*clusterConn, error) {
	c := &clusterConn{target: t}
	for _, e := range t.endpoints {
		watched := certs.Monitor(t.creds)
		conn, err := grpc.NewClient("passthrough:///"+e, slices.Concat(dialer.Options(), options, []grpc.DialOption{grpc.WithTransportCredentials(watched)})...)
		if err != nil {
			c.close()
			return nil, fmt.Errorf("%s: %w", e, err)
		}
		c.conns, c.watched = append(c.conns, conn), append(c.watched, watched)
	}
	return c, nil
}

func (c *clusterConn) close() {
	for _, conn := range c.conns {
		_ = conn.Close() // all calls have ended
	}
}

// callCluster calls a method of the service Cluster, which reads the cluster's state.
func callCluster[Q, R any](ctx context.Context, c *clusterConn, method func(kiloraftpb.ClusterClient, context.Context, *Q, ...grpc.CallOption) (*R, error), request *Q) (*R, error) {
	return callAnyEndpoint(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (*R, error) {
		return method(kiloraftpb.NewClusterClient(conn), ctx, request)
	})
}

// callAdmin calls a method of the service Admin, which changes the cluster.
func callAdmin[Q, R any](ctx context.Context, c *clusterConn, method func(kiloraftpb.AdminClient, context.Context, *Q, ...grpc.CallOption) (*R, error), request *Q) (*R, error) {
	return callAnyEndpoint(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (*R, error) {
		return method(kiloraftpb.NewAdminClient(conn), ctx, request)
	})
}

func (c *clusterConn) status(ctx context.Context) (*kiloraftpb.StatusResponse, error) {
	return callCluster(ctx, c, kiloraftpb.ClusterClient.Status, &kiloraftpb.StatusRequest{})
}

// statusWithShards also returns all shards, from the same reports of the nodes.
func (c *clusterConn) statusWithShards(ctx context.Context) (*kiloraftpb.StatusResponse, error) {
	return callCluster(ctx, c, kiloraftpb.ClusterClient.Status, &kiloraftpb.StatusRequest{Shards: true})
}

func (c *clusterConn) listNodes(ctx context.Context) (*kiloraftpb.ListNodesResponse, error) {
	return callCluster(ctx, c, kiloraftpb.ClusterClient.ListNodes, &kiloraftpb.ListNodesRequest{})
}

func (c *clusterConn) listShards(ctx context.Context, request *kiloraftpb.ListShardsRequest) (*kiloraftpb.ListShardsResponse, error) {
	return callCluster(ctx, c, kiloraftpb.ClusterClient.ListShards, request)
}

// minAttemptTimeout is the least time that an endpoint has to answer before the next is called.
const minAttemptTimeout = time.Second

// callAnyEndpoint makes a call at one endpoint after the other until one of them answers, for at
// most c.timeout. An
// error is an answer, unless it says that the endpoint is unavailable or did not answer in time.
func callAnyEndpoint[R any](ctx context.Context, c *clusterConn, call func(context.Context, *grpc.ClientConn) (*R, error)) (*R, error) {
	if c.timeout > 0 {
		limited, cancel := context.WithTimeout(ctx, c.timeout)
		defer cancel()
		ctx = limited
	}
	var failures []string
	var last error
	var noLeader *shard.NotLeaderError
	for i, conn := range c.conns {
		attempt, cancel := attemptContext(ctx, len(c.conns)-i)
		r, err := call(attempt, conn)
		if err != nil && closedAtOnce.MatchString(err.Error()) && awaitReconnect(attempt, conn) {
			r, err = call(attempt, conn)
		}
		cancel()
		if err == nil {
			return r, nil
		}
		last = c.watched[i].Reason(api.Error(err))
		if ctx.Err() != nil {
			if grpcConnectionError.MatchString(last.Error()) { // the call has waited for a connection
				return nil, fmt.Errorf("%w: %s does not serve: %w", ctx.Err(), c.endpoints[i], last)
			}
			return nil, ctx.Err()
		}
		if code := status.Code(err); code != codes.Unavailable && code != codes.DeadlineExceeded {
			return nil, last
		}
		errors.As(last, &noLeader)
		text := last.Error()
		if errors.Is(last, context.DeadlineExceeded) {
			text = "no answer in time"
		}
		failures = append(failures, c.endpoints[i]+": "+text)
	}
	if noLeader != nil {
		return nil, noLeader // the endpoint serves; that others do not may be the reason
	}
	if len(failures) == 1 {
		return nil, fmt.Errorf("%s does not serve: %w", c.endpoints[0], last)
	}
	return nil, errors.New("no endpoint serves: " + strings.Join(failures, "; "))
}

// closedAtOnce matches the errors of a connection that was accepted, and closed before a call could be sent. That
// is what a load balancer does when the node that it has chosen is down.
var closedAtOnce = regexp.MustCompile(`error reading server preface: (EOF|.*connection reset)|ended the connection during the TLS handshake|failed to write (client preface|initial settings|window update)`)

// reconnectTimeout has room for about five of gRPC's attempts to connect.
const reconnectTimeout = 1500 * time.Millisecond

// awaitReconnect reports whether one of the next attempts to connect succeeds.
func awaitReconnect(ctx context.Context, conn *grpc.ClientConn) bool {
	ctx, cancel := context.WithTimeout(ctx, reconnectTimeout)
	defer cancel()
	for state := conn.GetState(); state != connectivity.Ready; state = conn.GetState() {
		if conn.Connect(); !conn.WaitForStateChange(ctx, state) {
			return false
		}
	}
	return true
}

// attemptContext returns a context with an equal share of the time that is left for a number
// of attempts.
func attemptContext(ctx context.Context, attempts int) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok || attempts == 1 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, max(time.Until(deadline)/time.Duration(attempts), minAttemptTimeout))
}
