package connection

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// minAttemptTimeout is the least time that an endpoint has to show that it serves, before the next is called.
	minAttemptTimeout = time.Second
	// probePause precedes each probe, so a fast call needs none.
	probePause = minAttemptTimeout / 4
)

// CallAnyEndpoint makes a call at one endpoint after the other until one of them answers, for at most c.Timeout. An
// error is an answer, unless it says that the endpoint is unavailable or did not answer in time.
//
// A node that serves has all the time that is left. A node that hangs, or is cut off from its cluster, has only its
// share of that time (see attempt). It gets the rest if the endpoints after it fail at once.
func CallAnyEndpoint[R any](
	ctx context.Context, c *Conn, call func(context.Context, *grpc.ClientConn) (*R, error),
) (*R, error) {
	if c.Timeout > 0 {
		limited, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		ctx = limited
	}
	var failures []string
	var last error
	var noLeader *shard.NotLeaderError
	endpoints := slices.Clone(c.endpoints)
	if c.follower != nil {
		endpoints = c.follower.candidates(c)
	}
	candidates := len(endpoints)
	for i := 0; i < len(endpoints); i++ {
		e, sharers := endpoints[i], max(len(c.endpoints)-i, 1)
		if i >= candidates {
			sharers = len(endpoints) - i
		}
		var r *R
		abandoned, err := c.attempt(ctx, e, sharers, len(endpoints)-i, func(ctx context.Context) (err error) {
			r, err = call(ctx, e.conn)
			return err
		})
		if err == nil {
			return r, nil
		}
		last = e.watched.Reason(api.Error(err))
		switch {
		case ctx.Err() != nil && len(failures) > 0 && i >= candidates:
			return nil, fmt.Errorf("%w: %s%s", ctx.Err(), noEndpointText, strings.Join(failures, "; "))
		case ctx.Err() != nil && grpcConnectionError.MatchString(last.Error()): // it has waited for a connection
			return nil, fmt.Errorf("%w: %w", ctx.Err(), &endpointError{e.address, last})
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case !isUnserved(err):
			return nil, last
		}
		errors.As(last, &noLeader)
		text := describeCause(last.Error())
		if errors.Is(last, context.DeadlineExceeded) {
			text = "did not respond in time"
		}
		if i < candidates {
			failures = append(failures, e.address+": "+text)
		}
		if abandoned { // each attempt that ends so has used minAttemptTimeout, and the last one never does
			endpoints = append(endpoints, e)
		}
	}
	if noLeader != nil {
		return nil, noLeader // the endpoint serves; that others do not may be the reason
	}
	if len(failures) == 1 {
		return nil, &endpointError{c.Endpoints[0], last}
	}
	return nil, errors.New(noEndpointText + strings.Join(failures, "; "))
}

// attempt makes a call at one endpoint. sharers endpoints, including this one, share the time that is left, and
// candidates may be called at all.
//
// The call has the deadline of ctx, because the node plans its work by that. Whether the node works or hangs shows in
// probes beside the call. The call is abandoned when one of them has no answer within the endpoint's share.
func (c *Conn) attempt(
	ctx context.Context, e *endpoint, sharers, candidates int, call func(context.Context) error,
) (abandoned bool, err error) {
	var probing sync.WaitGroup
	defer probing.Wait()
	ctx, abandon := context.WithCancelCause(ctx)
	defer abandon(nil)
	if _, limited := ctx.Deadline(); limited && sharers > 1 {
		probing.Go(func() {
			for e.servesWithin(ctx, sharers) {
			}
			abandon(errSilent)
		})
	}
	try := func() error {
		if err := c.Expected.verify(ctx, e); err != nil {
			return err
		}
		if c.follower == nil {
			return call(ctx)
		}
		if err := c.follower.greet(ctx, e, candidates); err != nil {
			return err
		}
		err := call(ctx)
		c.follower.note(e, !isUnserved(err) && context.Cause(ctx) != errSilent)
		return err
	}
	if err = try(); err != nil && closedAtOnce.MatchString(err.Error()) && awaitReconnect(ctx, e.conn) {
		err = try()
	}
	if err != nil && context.Cause(ctx) == errSilent {
		return true, errSilent
	}
	return false, err
}

var errSilent = status.Error(codes.DeadlineExceeded, context.DeadlineExceeded.Error())

// servesWithin reports whether the node passes a probe within its share of the time that is left.
func (e *endpoint) servesWithin(ctx context.Context, sharers int) bool {
	ctx, cancel := AttemptContext(ctx, sharers)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(probePause):
		}
		if err := e.probe(ctx); !isUnserved(err) && ctx.Err() == nil {
			return true
		}
	}
}

// probe makes a call that only a node in touch with the meta shard can answer, and that any user may make. With
// authentication on, the node needs a valid copy of the policy for AuthStatus. Otherwise anybody may read settings.
func (e *endpoint) probe(ctx context.Context) error {
	auth, err := etcdpb.NewAuthClient(e.conn).AuthStatus(ctx, &etcdpb.AuthStatusRequest{})
	if !isUnserved(err) && !auth.GetEnabled() {
		_, err = kiloraftpb.NewClusterClient(e.conn).ListSettings(ctx, &kiloraftpb.ListSettingsRequest{})
	}
	return err
}

// isUnserved reports whether another node may answer a call that has failed.
func isUnserved(err error) bool {
	return status.Code(err) == codes.Unavailable || status.Code(err) == codes.DeadlineExceeded
}

// closedAtOnce matches the errors of a connection that was accepted, and closed before a call could be sent. That
// is what a load balancer does when the node that it has chosen is down. gRPC passes on the bare error of a write only
// for its first settings.
var closedAtOnce = regexp.MustCompile(`error reading server preface: (EOF|.*connection reset)|ended the connection during the TLS handshake|failed to write (client preface|initial settings|window update)` +
	`|^rpc error: code = Unavailable desc = write tcp \S+: write: (broken pipe|connection reset by peer)$`)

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

// AttemptContext returns a context with an equal share of the time that is left for a number
// of attempts.
func AttemptContext(ctx context.Context, attempts int) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok || attempts == 1 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, max(time.Until(deadline)/time.Duration(attempts), minAttemptTimeout))
}
