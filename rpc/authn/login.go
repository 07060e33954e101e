package authn

import (
	"bytes"
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/rpc/audit"
)

// loginWaitMax is how long a login waits for its buckets and for a core. Waiting, unlike a refusal, slows a flood down.
const loginWaitMax = 5 * time.Second

// errThrottled is Unavailable because etcd's client gives up its watches after "too many requests".
var errThrottled = status.Error(codes.Unavailable, "kiloraft: too many logins have failed or are waiting; try again")

// attempt is one login.
type attempt struct {
	user     string
	password string
	hash     []byte // the user's; empty if there is no such user, or no password matches
	hasToken bool   // the caller has shown a token that was issued for this hash
	lane     *lane
}

// LogIn returns a token for a user. It fails with "authentication is not enabled", "authentication failed" or Unavailable.
func (a *Authenticator) LogIn(ctx context.Context, name, password string) (token string, err error) {
	view, err := a.ValidView(ctx)
	if err != nil {
		return "", err
	} else if !view.Policy().Enabled {
		return "", rpctypes.ErrGRPCAuthNotEnabled
	}
	if a.NoTokens {
		a.recordFailedLogin(ctx, view, name, rpctypes.ErrGRPCAuthFailed)
		return "", rpctypes.ErrGRPCAuthFailed
	}
	caller := a.shown(ctx)
	try := attempt{user: name, password: password, hash: passwordHashOf(view, name), hasToken: hasTokenOf(ctx, view, name)}
	try.lane = a.lanes.laneOf(caller, try)
	if err := a.verify(ctx, try); err != nil {
		a.lanes.noteFailure(caller)
		a.recordFailedLogin(ctx, view, name, err)
		return "", err
	}
	if view, err = a.ValidView(ctx); err != nil {
		return "", err
	} else if !view.Policy().Enabled || !bytes.Equal(passwordHashOf(view, name), try.hash) {
		return "", ErrRightsChanged
	}
	caller.admitConnection()
	a.metrics.logins.WithLabelValues(outcomeOK).Inc()
	// The expiry is rounded up, so a token lasts at least its time to live.
	expires := time.Now().Add(a.tokenTTL()).Unix() + 1
	return view.NewToken(name, try.hash, uint64(expires)), nil
}

func passwordHashOf(view *auth.View, name string) []byte {
	if u := view.Policy().User(name); u != nil {
		return u.PasswordHash
	}
	return nil
}

// hasTokenOf reports whether a call has a token of a user that is valid, or has only expired.
func hasTokenOf(ctx context.Context, view *auth.View, name string) bool {
	rights, _, err := view.CheckToken(tokenOf(ctx), 0)
	return err == nil && rights.User() == name
}

// verify returns nil if the password is right. lanes.go explains its buckets.
func (a *Authenticator) verify(ctx context.Context, try attempt) error {
	ctx, cancel := context.WithTimeout(ctx, loginWaitMax)
	defer cancel()
	if !try.lane.guesses.take(ctx) {
		return errThrottled
	}
	var err error
	if a.passwords.lookUp(try.hash, try.password) != right {
		err = a.verifySlowly(ctx, try)
	}
	if err != nil {
		try.lane.guesses.spend(guessInterval) // also if it was throttled: the caller has learned that the cache does not match
	} else {
		try.lane.guesses.refund()
	}
	return err
}

// verifySlowly takes the time of bcrypt, whether or not the outcome is known without it.
func (a *Authenticator) verifySlowly(ctx context.Context, try attempt) error {
	if !try.lane.failures.take(ctx) {
		return errThrottled
	}
	outcome := a.passwords.lookUp(try.hash, try.password) // another login may have verified it meanwhile
	switch outcome {
	case wrong:
		a.passwords.pretend(try.hash)
	case unknown:
		outcome = a.compare(ctx, try)
	}
	try.lane.failures.settle(outcome, laneFailureInterval*workOf(try.hash))
	switch outcome {
	case right:
		return nil
	case wrong:
		return rpctypes.ErrGRPCAuthFailed
	}
	return errThrottled
}

// compare runs bcrypt. The outcome is unknown if ctx ends before that begins.
func (a *Authenticator) compare(ctx context.Context, try attempt) verdict {
	if try.hasToken { // a flood must not delay the logins with which etcd's client opens its streams
		return a.passwords.compare(ctx, try.hash, try.password)
	}
	if !a.lanes.failures.take(ctx) {
		return unknown
	}
	outcome := a.passwords.compare(ctx, try.hash, try.password)
	a.lanes.failures.settle(outcome, nodeFailureInterval*workOf(try.hash)/time.Duration(a.passwords.cores()))
	return outcome
}

// recordFailedLogin names the user only if there is one. An unknown name is often a password that was typed into the wrong field.
func (a *Authenticator) recordFailedLogin(ctx context.Context, view *auth.View, name string, err error) {
	outcome := outcomeFailed
	if err == errThrottled {
		outcome = outcomeThrottled
	}
	a.metrics.logins.WithLabelValues(outcome).Inc()
	e := audit.Event{Kind: audit.Refusal, Action: etcdserverpb.Auth_Authenticate_FullMethodName, Err: err}
	if view.Policy().User(name) != nil {
		e.About.User = name
	}
	a.audit.Record(ctx, e)
}
