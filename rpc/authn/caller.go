package authn

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// ErrRightsChanged ends a call whose caller has lost a right. It is Unavailable because a write may have happened, and because clients
// then resume their watches, which are checked anew.
var ErrRightsChanged = status.Error(codes.Unavailable, "kiloraft: the caller's rights have changed during the call")

// ErrWriteRefused is ErrRightsChanged for a write that has not been executed.
var ErrWriteRefused = status.Error(codes.Unavailable, "kiloraft: the caller's rights have changed before a write")

// basis says where a caller's rights come from.
type basis uint8

const (
	unidentified basis = iota // none
	trusted                   // unrestricted under every policy
	anonymous                 // unrestricted until authentication is switched on
	byCommonName              // a user's
	byToken                   // a user's, until the password or the token key changes
)

// Caller is who makes one call. Its copies are the same caller, and are safe for concurrent use. The zero value has no rights.
type Caller struct {
	authenticator  *Authenticator
	port           *Port
	connection     Connection // nil if the listener does not provide it
	address        net.Addr
	certificate    certs.Identity    // its role is NoRole on an EtcdPort
	leaf           *x509.Certificate // nil without a certificate
	hasCertificate bool
	hasStoredList  bool // the call goes by the node's list of revoked certificates, however old; see revoked.go
	basis          basis
	user           *user // nil unless the basis is a user's
}

// Trusted is a caller that is unrestricted under every policy.
var Trusted = Caller{basis: trusted}

// grant is a user's rights under one view. It is immutable.
type grant struct {
	view   *auth.View
	rights *auth.Rights
	lost   bool // a later view has taken something away; no grant follows
}

// user follows the rights of a user during one call. Each grant includes all earlier ones.
type user struct {
	name  string
	token *checkedToken // nil unless the basis is byToken
	grant atomic.Pointer[grant]
}

func newUser(g *grant) *user {
	u := &user{name: g.rights.User()}
	u.grant.Store(g)
	return u
}

// Rights returns what the caller may do, as of its last Check. After a Check that failed they are what they were.
func (c Caller) Rights() *auth.Rights {
	switch c.basis {
	case unidentified:
		return nil
	case trusted, anonymous:
		return auth.Unrestricted
	}
	return c.user.grant.Load().rights
}

// User returns the name of the user as whom the caller was identified, or "".
func (c Caller) User() string {
	if c.user == nil {
		return ""
	}
	return c.user.name
}

// Certificate returns the owner of the caller's certificate, if it has shown one. The role is NoRole on an EtcdPort. On an InsecurePort
// it is the one that the caller claims.
func (c Caller) Certificate() (owner certs.Identity, shown bool) {
	return c.certificate, c.hasCertificate
}

// IsNode reports whether the caller acts as a node of the cluster.
func (c Caller) IsNode() bool { return c.basis == trusted && c.certificate.Role == certs.Node }

// IsOperator reports whether the caller runs the cluster, and is no tenant: a user with the role root, an admin, a
// node, or a caller without a user on an InsecurePort or a peer port. It is the one rule for exemptions from rates.
// While authentication is off others have all rights, too.
func (c Caller) IsOperator() bool {
	rights := c.Rights()
	if c.user != nil {
		return rights.IsRoot() && rights != auth.Unrestricted
	}
	return rights.IsRoot() && (c.hasTrustedRole() || c.PortKind() == InsecurePort || c.IsClientOnPeerPort())
}

// MayBackUp reports whether the caller is an operator, or a user with the privilege backup. The streams of its backups
// are exempt from rates, or they would use up those of the tenants.
func (c Caller) MayBackUp() bool {
	rights := c.Rights()
	return c.IsOperator() || (!rights.IsRoot() && rights.HasPrivilege(auth.Backup))
}

// Address returns the address of the caller, or nil.
func (c Caller) Address() net.Addr { return c.address }

// PortKind returns the kind of the port that was called.
func (c Caller) PortKind() PortKind {
	if c.port == nil {
		return closedPort.Kind
	}
	return c.port.Kind
}

// Check returns nil if the call may go on. It is called before each message is executed, and before each is sent. While the node's
// copy of the policy is stale it waits. Its errors are Unavailable, or the status for the end of ctx.
func (c Caller) Check(ctx context.Context) error {
	if c.basis == unidentified {
		return nil
	}
	if err := c.checkCertificateAgain(ctx); err != nil || c.basis == trusted {
		return err
	}
	view, err := c.authenticator.ValidView(ctx)
	if err != nil {
		return err
	}
	return c.follow(view)
}

var _ policyseq.Caller = (*Caller)(nil)

// Recheck implements policyseq.Caller. Its error is ErrWriteRefused.
func (c Caller) Recheck() (sequence uint64, err error) {
	listed, err := c.recheckCertificate()
	if err != nil || c.basis == unidentified || c.basis == trusted {
		return listed, err
	}
	view, sequence, _ := c.authenticator.held()
	if c.follow(view) != nil {
		return 0, ErrWriteRefused
	}
	return cmp.Or(listed, sequence), nil // listed was read first
}

// follow moves the caller to a view that the node has installed, or returns ErrRightsChanged.
func (c Caller) follow(view *auth.View) error {
	switch {
	case c.user == nil && view.Policy().Enabled:
		return ErrRightsChanged
	case c.user == nil:
		return nil
	}
	for {
		earlier := c.user.grant.Load()
		switch {
		case earlier.lost:
			return ErrRightsChanged
		case earlier.view == view:
			return nil
		}
		// Another goroutine of the call may have seen a newer view than this one.
		view, _ = c.authenticator.view()
		next := &grant{view: earlier.view, rights: earlier.rights, lost: true}
		if rights := c.userRights(earlier, view); rights.Includes(earlier.rights) {
			next = &grant{view: view, rights: rights}
		}
		c.user.grant.CompareAndSwap(earlier, next)
	}
}

// userRights returns the rights under a view of a user who had the earlier ones. They are nil if what identified the user has ended.
func (c Caller) userRights(earlier *grant, view *auth.View) *auth.Rights {
	policy := view.Policy()
	switch {
	case !policy.Enabled && c.servedWhileOff():
		return auth.Unrestricted
	case !policy.Enabled:
		return nil
	}
	rights := view.Rights(c.user.name)
	if c.basis == byToken && !(rights.SamePassword(earlier.rights) && bytes.Equal(policy.TokenKey, earlier.view.Policy().TokenKey)) {
		return nil
	}
	return rights
}

// RightsUnder returns the caller's rights under a policy that was read from the meta shard, which the node may not have installed yet.
// They are nil if the caller is nobody there. That includes a user under a policy with authentication off.
func (c Caller) RightsUnder(view *auth.View) *auth.Rights {
	enabled := view.Policy().Enabled
	switch {
	case c.IsRevokedBy(view.Policy().Revocations):
		return nil
	case c.basis == trusted, c.basis == anonymous && !enabled:
		return auth.Unrestricted
	case c.user != nil && enabled:
		if earlier := c.user.grant.Load(); !earlier.lost {
			return c.userRights(earlier, view)
		}
	}
	return nil
}

// ContextKey is the key under which the context of a handler has a *Caller. The node's client finds it there too.
type ContextKey = policyseq.ContextKey

// NewContext returns a context for the handler of a caller's call.
func NewContext(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, ContextKey{}, &c)
}

// FromContext returns the caller of a handler. If ctx has none, it returns one without rights.
func FromContext(ctx context.Context) Caller {
	if c, ok := ctx.Value(ContextKey{}).(*Caller); ok {
		return *c
	}
	return Caller{}
}
