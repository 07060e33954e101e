package authn

// The ports refuse a revoked certificate and close its connections as soon as the node's copy of the policy has the
// revocation (package certs). This file covers the time before that, on a node that was down, paused or cut off.
//
// A copy with authentication off has no lease, and neither do admins depend on one, so the node cannot go by its clock.
// It goes by what it has heard (package policyseq): it hears of a revocation before it learns of anything later, and
// from then on it neither serves nor answers a certificate until it has read the list. After its start it has heard
// nothing yet, so it first tries to read the list.
//
// A node that reaches no quorum and has heard of nothing goes by the list in its store. It has no data that is newer
// than the revocation, and it can commit no write.

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/revocation"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc/await"
)

// RevocationCopy is the list in a node's copy of the policy. It is safe for concurrent use.
type RevocationCopy interface {
	// Revocations returns the list without blocking, and a sequence number up to which it lacks no revocation. That
	// is never 0.
	Revocations() (list revocation.List, sequence uint64)
	// Read calls done when the copy has every change that was committed before the call.
	Read(done func(*auth.View, error))
}

// confirmWait is how long a node tries to confirm its list before it goes by the one that it has.
const confirmWait = 2 * time.Second

// ErrRevoked refuses a caller whose certificate is revoked.
var ErrRevoked = status.Error(codes.PermissionDenied, "kiloraft: the certificate of this connection is revoked")

var errListUnread = status.Error(codes.Unavailable, "kiloraft: this node cannot reach the meta shard to check whether "+
	"the certificate is revoked; try another node, or run `kiloraft status`")

// Scrutiny says how sure a node must be of its list before it serves a call.
type Scrutiny uint8

const (
	// AsStored never waits. It is for the calls that nodes need to read the list, and for health checks.
	AsStored Scrutiny = iota
	// IfPossible waits briefly for a change that the node has heard of. It is for finding out why a quorum is lost.
	IfPossible
	// AsHeard needs every change that the node has heard of, until the call ends.
	AsHeard
	// AfterRead is AsHeard, and first reads the list. It is for changes to the cluster, which no leader checks again.
	// A call that began without the read would wait for the meta shard, and commit when the node reaches it again.
	AfterRead
)

type followedList struct {
	RevocationCopy
	hasStarted atomic.Bool // the first read has ended, or confirmWait has passed
}

// FollowRevocations is called after Follow, with the same copy, if the node has a port with certificates.
func (a *Authenticator) FollowRevocations(r RevocationCopy) {
	followed := &followedList{RevocationCopy: r}
	a.revocations.Store(followed)
	start := func() {
		if !followed.hasStarted.Swap(true) {
			a.policyChanged()
		}
	}
	timer := time.AfterFunc(confirmWait, start)
	r.Read(func(_ *auth.View, err error) {
		if err == nil {
			timer.Stop()
			start()
		}
	})
}

// followedList returns nil if the caller's certificate cannot be revoked, or its connection alone decides.
func (c Caller) followedList() *followedList {
	if c.leaf == nil || c.hasStoredList || c.certificate.Role == certs.Node {
		return nil
	}
	return c.authenticator.revocations.Load()
}

// CheckCertificate is called when a call begins. It returns ErrRevoked, or Unavailable if the node cannot tell.
func (c *Caller) CheckCertificate(ctx context.Context, s Scrutiny) error {
	followed := c.followedList()
	c.hasStoredList = s < AsHeard
	if followed == nil || s == AsStored {
		return nil
	}
	limit := c.authenticator.ElectionTimeout.Extend(holdMax)
	if s == AfterRead {
		limited, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		if _, err := await.Result(limited, followed.Read); err != nil && ctx.Err() == nil {
			return errListUnread
		}
	}
	if s == IfPossible {
		limit = confirmWait
	}
	err := c.checkList(ctx, followed, limit)
	switch {
	case ctx.Err() != nil:
		return status.FromContextError(ctx.Err()).Err()
	case err == errListUnread && s == IfPossible:
		return nil
	}
	return err
}

// checkCertificateAgain is a part of Check.
func (c Caller) checkCertificateAgain(ctx context.Context) error {
	followed := c.followedList()
	if followed == nil {
		return nil
	}
	err := c.checkList(ctx, followed, c.authenticator.ElectionTimeout.Extend(holdMax))
	if err == ErrRevoked {
		return ErrRightsChanged
	}
	return err
}

// checkList waits up to limit for a list with the changes that the node has heard of so far.
func (c Caller) checkList(ctx context.Context, followed *followedList, limit time.Duration) error {
	heard := c.authenticator.heard()
	isCurrent := func() bool {
		_, sequence := followed.Revocations()
		return sequence >= heard && followed.hasStarted.Load()
	}
	if !isCurrent() {
		if err := c.authenticator.awaitPolicy(ctx, limit, errListUnread, isCurrent); err != nil {
			return err
		}
	}
	if list, _ := followed.Revocations(); list.Covers(c.leaf) {
		return ErrRevoked
	}
	return nil
}

// recheckCertificate is a part of Recheck. The sequence number is 0 if the caller depends on no list.
func (c Caller) recheckCertificate() (sequence uint64, err error) {
	followed := c.followedList()
	if followed == nil {
		return 0, nil
	}
	list, sequence := followed.Revocations()
	if list.Covers(c.leaf) {
		return 0, ErrWriteRefused
	}
	return sequence, nil
}

// IsRevokedBy reports whether a list covers the caller's certificate.
func (c Caller) IsRevokedBy(list revocation.List) bool { return c.leaf != nil && list.Covers(c.leaf) }
