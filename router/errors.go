package router

import (
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// ErrClosed: the router was closed. The operation did not take effect, unless the error is also
// shard.ErrUndetermined. Its text says "client" because users of package client get it, too.
var ErrClosed = errors.New("the client is closed")

// ErrLoginFailed: the cluster has refused the name or password of the client's user. A Dialer ends streams and calls with an error
// that wraps it. Nothing was done, and trying again does not help until the password changes.
var ErrLoginFailed = fmt.Errorf("%w: the user or the password is wrong", shard.ErrDenied)

// MixedClustersError: endpoints belong to different clusters. Name endpoints of one cluster
// only.
type MixedClustersError struct {
	Endpoint string // belongs to Cluster
	Cluster  shard.ClusterID
	Other    string // belongs to OtherID
	OtherID  shard.ClusterID
}

func (e *MixedClustersError) Error() string {
	return fmt.Sprintf("endpoints belong to different clusters: %s to %v, %s to %v; name endpoints of one cluster", e.Endpoint, e.Cluster, e.Other, e.OtherID)
}

// GaveUpError: the operation ended before the cluster had carried it out, because its deadline
// passed, the caller cancelled it, or the client was closed. It wraps that cause. If a write may
// have been sent it is also shard.ErrUndetermined; otherwise the operation did not take effect
// and will not.
type GaveUpError struct {
	Cause        error // context.DeadlineExceeded, context.Canceled or ErrClosed
	Undetermined bool
	Attempts     int   // how often it was sent
	Last         error // of the last attempt that failed or whose answer was lost; may be nil
	// Obstacle says which nodes the operation's shard needs and the client does not reach; "": none are known.
	Obstacle string
}

// Error returns the cause and why no attempt has succeeded. If the shard could not be found, that is
// the error of the search for it.
func (e *GaveUpError) Error() string {
	attempts, last := e.Attempts, e.Last
	for search := (*GaveUpError)(nil); errors.As(last, &search); {
		attempts, last = attempts+search.Attempts, search.Last
	}
	var reason string
	switch {
	case e.Undetermined && e.Obstacle != "":
		reason = "the write may or may not have taken effect; " + e.Obstacle
	case e.Undetermined:
		reason = "the write may or may not have taken effect"
	case e.Obstacle != "":
		return fmt.Sprintf("%v: %s", e.Cause, e.Obstacle)
	case last != nil:
		reason = last.Error()
	case attempts == 0:
		return fmt.Sprintf("%v: it was not sent, because no connection to a node of its shard was ready", e.Cause)
	default:
		reason = "no answer"
	}
	return fmt.Sprintf("%v: %s (%d attempts)", e.Cause, reason, attempts)
}

// Unwrap returns the cause, and shard.ErrUndetermined. Last is left out: the error of one
// attempt is not the operation's. The exception is a rate, for which the operation was still waiting.
func (e *GaveUpError) Unwrap() []error {
	if e.Undetermined {
		return []error{e.Cause, shard.ErrUndetermined}
	}
	if limited, ok := e.Last.(*shard.RateLimitError); ok {
		return []error{e.Cause, limited}
	}
	return []error{e.Cause}
}

// connectionLostError: the stream broke between a request and its response. A write that ends with
// it is undetermined.
type connectionLostError struct {
	node    shard.NodeID
	address string
	cause   error
}

func (e *connectionLostError) Error() string {
	return fmt.Sprintf("the connection to node %d (%s) was lost before the response arrived (%v)", e.node, e.address, e.cause)
}

// undeterminedError: a write ended with cause, and an earlier attempt whose answer is lost may
// have taken effect.
type undeterminedError struct{ cause error }

func (e *undeterminedError) Error() string {
	return e.cause.Error() + "; the write may or may not have taken effect"
}

func (e *undeterminedError) Unwrap() []error { return []error{e.cause, shard.ErrUndetermined} }
