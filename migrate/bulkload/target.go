package bulkload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api/describe/upgrade"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	defaultPatience = 2 * time.Minute
	// attemptMax leaves time to ask other nodes if one is silent.
	attemptMax         = 30 * time.Second
	pauseMin, pauseMax = 20 * time.Millisecond, time.Second // between attempts
)

// ErrStalled wraps the cause for which a request has failed for Target.Patience. Repair the cluster, and load again.
var ErrStalled = errors.New("the cluster has made no progress")

// Target is the cluster that is written.
type Target struct {
	Client *client.Client
	// Admin and Cluster should go to another node if one is unavailable. Their errors are those of api.Error.
	Admin   pb.AdminClient
	Cluster pb.ClusterClient
	// Patience is how long one request is repeated before that ends with ErrStalled; 0: two minutes.
	Patience time.Duration
}

func (t Target) patience() time.Duration { return cmp.Or(t.Patience, defaultPatience) }

func (t Target) attemptTimeout() time.Duration { return min(attemptMax, t.patience()) }

// Repeat calls attempt until it succeeds, until its error is one that waiting does not cure, or until the target's patience ends.
// A second effect of attempt must be harmless.
func (t Target) Repeat(ctx context.Context, attempt func(context.Context) error) error {
	deadline := time.Now().Add(t.patience())
	return retry.Do(ctx, retry.Backoff{Min: pauseMin, Max: pauseMax}, func() (again bool, err error) {
		limited, cancel := context.WithTimeout(ctx, t.attemptTimeout())
		defer cancel()
		err = attempt(limited)
		switch {
		case err == nil:
			return false, nil
		case ctx.Err() != nil:
			return false, context.Cause(ctx)
		case !isFinal(err) && time.Now().After(deadline):
			return false, fmt.Errorf("%w for %s: %w", ErrStalled, words.Duration(t.patience()), err)
		}
		return !isFinal(err), err
	})
}

// isFinal reports whether a person must act before a request can succeed.
func isFinal(err error) bool {
	_, diskFull := errors.AsType[*shard.DiskFullError](err)
	_, prefixFull := errors.AsType[*shard.QuotaError](err)
	code := status.Code(err)
	return retry.IsFinal(err) || diskFull || prefixFull || errors.Is(err, client.ErrClosed) ||
		errors.Is(err, client.ErrTooManyLeases) || errors.Is(err, client.ErrLeaseNotFound) ||
		errors.Is(err, client.ErrLeaseExists) || errors.Is(err, shard.ErrStandby) ||
		code == codes.InvalidArgument || code == codes.PermissionDenied || code == codes.Unauthenticated ||
		code == codes.Unimplemented
}

// Call is Target.Repeat for a method of the target's Admin or Cluster.
func Call[Q, R any](ctx context.Context, t Target, method func(context.Context, *Q, ...grpc.CallOption) (*R, error), request *Q) (response *R, err error) {
	err = t.Repeat(ctx, func(ctx context.Context) (err error) {
		response, err = method(ctx, request)
		return err
	})
	return response, err
}

// CheckVersion is upgrade.RequireOldest for the target. Call it once, before anything else.
func (t Target) CheckVersion(ctx context.Context, subject string) error {
	version, err := t.clusterVersion(ctx)
	if err != nil {
		return err
	}
	return upgrade.RequireOldest(subject, version)
}

func (t Target) clusterVersion(ctx context.Context) (clusterversion.State, error) {
	listed, err := Call(ctx, t, t.Cluster.ListNodes, &pb.ListNodesRequest{})
	return upgrade.Of(listed.GetNodes()).Cluster, err
}
