package connection

import (
	"context"
	"regexp"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// endpointError is the failure of a command's only endpoint.
type endpointError struct {
	address string
	cause   error
}

func (e *endpointError) Error() string { return describeFailure(e.address, e.cause.Error()) }
func (e *endpointError) Unwrap() error { return e.cause }

var (
	// noClusterText precedes what an uninitialized node is waiting for.
	noClusterText = (&shard.NoClusterError{}).Error()
	// initCommand matches a node that waits for an operator. Its groups are the command and any further remark.
	initCommand = regexp.MustCompile("^" + regexp.QuoteMeta(noClusterText) + "(`kiloraft init[^`]*`)[^;]*(.*)")
	// stalledHandshake matches a connection that gRPC gave up on before the node sent its first frame.
	stalledHandshake = regexp.MustCompile(`error reading server preface: .*(closed network connection|i/o timeout)`)
	// httpResponse matches gRPC's attempt to read an HTTP/1 response as a frame.
	httpResponse = regexp.MustCompile(`http2: frame too large`)
)

const (
	stalledText = "accepted the connection but did not respond in time"
	httpText    = "seems to be an HTTP port; use the node's cluster port instead (--listen, 7400 by default)"
)

// describeFailure returns the message for a command whose only endpoint has failed. It takes the cause as text, because
// a client.UnreachableError has nothing else.
func describeFailure(address, cause string) string {
	if m := initCommand.FindStringSubmatch(cause); m != nil {
		return "the node belongs to no cluster yet; to bootstrap a new one, run " + m[1] + m[2]
	}
	switch {
	case httpResponse.MatchString(cause):
		return address + " " + httpText
	case stalledHandshake.MatchString(cause):
		return address + " " + stalledText
	case grpcConnectionError.MatchString(cause) || strings.HasSuffix(cause, "connection refused"),
		strings.HasPrefix(cause, shard.ErrDenied.Error()): // a failed TLS handshake
		return "cannot connect to " + address + ": " + cause
	}
	return address + " is not available: " + describeCause(cause)
}

// describeCause returns why an endpoint has failed, without advice: another endpoint may have a cluster.
func describeCause(cause string) string {
	if awaited, ok := strings.CutPrefix(cause, noClusterText); ok {
		return "the node belongs to no cluster yet; it is waiting for " + awaited
	}
	if httpResponse.MatchString(cause) {
		return httpText
	}
	if stalledHandshake.MatchString(cause) {
		return stalledText
	}
	return cause
}

const noEndpointText = "no endpoint is available: "

// UnreachableText returns the message that a command prints for e. The error's own text says that no endpoint
// answered, even if a node did.
func UnreachableText(e *client.UnreachableError) string {
	var failures []string
	for _, answer := range e.Answers {
		address, cause, _ := strings.Cut(answer, ": ")
		if len(e.Answers) == 1 {
			return e.Cause.Error() + ": " + describeFailure(address, cause)
		}
		failures = append(failures, address+": "+describeCause(cause))
	}
	return e.Cause.Error() + ": " + noEndpointText + strings.Join(failures, "; ")
}

// NoteResponses returns an option that sets responded once a node has responded to a call, even with an error.
// A port that does not have Kiloraft's API does not count.
func NoteResponses(responded *atomic.Bool) grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(
		ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		options ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, request, reply, conn, options...)
		switch s := status.Convert(err); s.Code() {
		case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Unimplemented:
			if len(s.Details()) == 0 { // only a node adds details
				return err
			}
		case codes.PermissionDenied:
			if strings.Contains(s.Message(), "--advertise") { // a port for etcd's clients refers to that address
				return err
			}
		}
		responded.Store(true)
		return err
	})
}
