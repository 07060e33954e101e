package login

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// placeholder is sent instead of a token while authentication is off.
	placeholder = "none"
	// headStart is how long a call waits for the login of another one. That one's node may be down.
	headStart = 500 * time.Millisecond
	// refusalTime is how long a refused password is not tried again. Nodes limit the failed logins of an address.
	refusalTime = time.Second
)

// Login is a user with a password, and the user's token. It is safe for concurrent use.
type Login struct {
	user, password string

	mu        sync.Mutex
	token     string        // "": the next call logs in
	running   chan struct{} // closed when the first of the running logins ends; nil if none runs
	refusedAt time.Time     // of the last login, if its password was refused
}

// New returns a Login, which has not asked the cluster yet.
func New(user, password string) *Login { return &Login{user: user, password: password} }

// Credentials returns the arguments of New.
func (l *Login) Credentials() (user, password string) { return l.user, l.password }

// DialOptions returns the options with which a connection calls as the user. A nil Login has none. If the cluster refuses the
// password, calls fail with an error that is router.ErrLoginFailed and a shard.DeniedError.
func (l *Login) DialOptions() []grpc.DialOption {
	if l == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(l.call), grpc.WithChainStreamInterceptor(l.openStream)}
}

func (l *Login) call(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	if method == etcdserverpb.Auth_Authenticate_FullMethodName {
		return invoke(ctx, method, request, response, conn, options...)
	}
	for repeated := false; ; repeated = true {
		token, err := l.currentToken(ctx, conn)
		if err != nil {
			return err
		}
		err = invoke(withToken(ctx, token), method, request, response, conn, options...)
		if !l.dropIfRefused(token, err) || repeated {
			return err
		}
	}
}

func (l *Login) openStream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	token, err := l.currentToken(ctx, conn)
	if err != nil {
		return nil, err
	}
	s, err := open(withToken(ctx, token), desc, conn, method, options...)
	if err != nil {
		return nil, err
	}
	return &stream{ClientStream: s, login: l, token: token}, nil
}

func withToken(ctx context.Context, token string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
}

// stream notices that its token was refused.
type stream struct {
	grpc.ClientStream
	login *Login
	token string
}

func (s *stream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if s.login.dropIfRefused(s.token, err) {
		return status.Errorf(codes.Unavailable, "the token of user %q has ended; the next call logs in again", s.login.user)
	}
	return err
}

// dropIfRefused reports whether err refuses a token. It forgets the token, unless another call has replaced it already.
func (l *Login) dropIfRefused(token string, err error) bool {
	if err == nil || !errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.token == token {
		l.token = ""
	}
	return true
}

// currentToken returns the token, and logs in on conn if there is none.
func (l *Login) currentToken(ctx context.Context, conn *grpc.ClientConn) (string, error) {
	token, other, err := l.known()
	if other != nil {
		select {
		case <-other:
		case <-time.After(headStart):
		case <-ctx.Done():
			return "", status.FromContextError(ctx.Err()).Err()
		}
		token, _, err = l.known()
	}
	if token != "" || err != nil {
		return token, err
	}
	token, err = l.authenticate(ctx, conn)
	l.record(token, err)
	return token, err
}

// known returns the token, a recent refusal, or the end of a login that runs. If it returns none of them, the caller logs in.
func (l *Login) known() (token string, other <-chan struct{}, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.token != "":
		return l.token, nil, nil
	case time.Since(l.refusedAt) < refusalTime:
		return "", nil, &refusedError{l.user}
	case l.running != nil:
		return "", l.running, nil
	}
	l.running = make(chan struct{})
	return "", nil, nil
}

// record stores the outcome of a login, and wakes the calls that wait for it.
func (l *Login) record(token string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.token, l.refusedAt = token, time.Time{}
	} else if errors.Is(err, router.ErrLoginFailed) {
		l.refusedAt = time.Now()
	}
	if l.running != nil {
		close(l.running)
		l.running = nil
	}
}

func (l *Login) authenticate(ctx context.Context, conn *grpc.ClientConn) (string, error) {
	r, err := etcdserverpb.NewAuthClient(conn).Authenticate(ctx, &etcdserverpb.AuthenticateRequest{Name: l.user, Password: l.password})
	switch {
	case err == nil && r.Token != "":
		return r.Token, nil
	case err == nil, errors.Is(err, rpctypes.ErrGRPCAuthNotEnabled):
		return placeholder, nil
	case status.Code(err) == codes.Unimplemented: // the node belongs to no cluster yet
		return placeholder, nil
	case errors.Is(err, rpctypes.ErrGRPCAuthFailed):
		return "", &refusedError{l.user}
	}
	return "", err
}

// refusedError says that the cluster has refused a user's password.
type refusedError struct{ user string }

func (e *refusedError) denied() error {
	shown, hint := e.user, ""
	if name, _, joined := strings.Cut(e.user, ":"); joined { // the rest may be meant as a password
		shown, hint = name+":…", "; the colon is a part of the name, because the password was given separately"
	}
	return &shard.DeniedError{Reason: fmt.Sprintf("user %q cannot log in: the password is wrong, or there is no such user%s", shown, hint)}
}

func (e *refusedError) Error() string   { return e.denied().Error() }
func (e *refusedError) Unwrap() []error { return []error{router.ErrLoginFailed, e.denied()} }
