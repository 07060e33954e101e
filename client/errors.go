package client

import (
	"errors"
	"strings"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Errors that every call may wrap. The client has already sent the operation again where that
// could help. The caller decides what to do next.
var (
	// ErrNotFound: the key has no value.
	ErrNotFound = errors.New("not found")
	// ErrClosed: the client was closed. The operation did not take effect, unless the error is
	// also ErrUndetermined.
	ErrClosed = router.ErrClosed
	// ErrBusy: too many operations of this client are outstanding. Nothing was done; call again
	// later.
	ErrBusy = shard.ErrBusy
	// ErrUndetermined: the write may or may not have taken effect, or may still do so. Read to
	// find out, or make the write with WithOperation, and repeat it with the same operation.
	ErrUndetermined = shard.ErrUndetermined
	// ErrDenied: the client may not do that. The error is a DeniedError, which says which user lacks what. Nothing was done, unless
	// the error is also ErrUndetermined.
	ErrDenied = shard.ErrDenied
	// ErrLoginFailed: the cluster has refused Options.User or Options.Password. The error is also ErrDenied.
	ErrLoginFailed = router.ErrLoginFailed
	// ErrFutureRevision: a read at, or a Compact to, a revision that was not allocated yet.
	ErrFutureRevision = shard.ErrFutureRevision
	// ErrCompacted: a read at a revision that is older than the retention or was compacted, or a Compact that
	// changes nothing.
	ErrCompacted = shard.ErrCompacted
	// ErrRangeTooWide: the ranges that a batch or a transaction compares have more than about 50,000 keys. Nothing was
	// done. Use smaller ranges.
	ErrRangeTooWide = shard.ErrRangeTooWide
	// ErrLeaseNotFound: the lease has expired, was revoked or was never granted. Nothing was done.
	ErrLeaseNotFound = shard.ErrLeaseNotFound
	// ErrLeaseExists: a grant names an ID that is in use. Nothing was done.
	ErrLeaseExists = shard.ErrLeaseExists
	// ErrTooManyLeases: the cluster has a million leases. Grant again when some have ended.
	ErrTooManyLeases = shard.ErrTooManyLeases
	// ErrSessionLost: the lease of a session has ended, or may do so at any moment. Stop the work that relies on
	// it, and make a new session.
	ErrSessionLost = errors.New("the session is lost")
	// ErrSessionClosed: the session has ended by its Close.
	ErrSessionClosed = errors.New("the session is closed")
	// ErrLockLost: the key of a lock was deleted, or its lease was revoked. Stop the work that relies on the lock.
	ErrLockLost = errors.New("the lock is lost")
	// ErrUnlocked: the lock has ended by its Unlock.
	ErrUnlocked = errors.New("the lock is released")
	// ErrConflict: another write has changed what a transaction had read. The Key of the OpError is such a key; until the
	// cluster is finalized at version 15 it may be missing. Nothing was written. Begin the transaction again.
	ErrConflict = errors.New("transaction conflict: the key has changed since it was read; retry the transaction")
	// ErrGuardFailed: a condition of Tx.Guard does not hold, for example because its lock is lost. Nothing was written.
	// The Key of the OpError is that of the condition; with several guards it may be missing.
	ErrGuardFailed = errors.New("a guard of the transaction does not hold")
	// ErrTxEnded: a Tx was used after its Commit or Rollback, or after its function had returned. The operation had no effect.
	ErrTxEnded = errors.New("the transaction has ended")
)

type (
	// InvalidError: the call can never succeed as it is.
	InvalidError = shard.InvalidError
	// DeniedError: the client may not do that, or one side did not accept the other's certificate.
	DeniedError = shard.DeniedError
	// DiskFullError: the write was refused, because the disk of one of the shard's nodes is full.
	// Reads and deletes are served. Write again when there is free space.
	DiskFullError = shard.DiskFullError
	// QuotaError: the write was refused, because it adds a key or bytes to a prefix that has reached its quota of keys or bytes.
	// Reads and deletes are served. Write again after keys of the prefix were deleted, or its limit was raised.
	QuotaError = shard.QuotaError
	// RateLimitError names the rate of a prefix or a user that a call has exceeded. The client waits and sends the call again, so it is
	// found only within a GaveUpError. It wraps ErrBusy.
	RateLimitError = shard.RateLimitError
	// OutcomeLostError is an ErrUndetermined that no later call can resolve. Read to find out.
	OutcomeLostError = shard.OutcomeLostError
	// GaveUpError: the context ended before the cluster had carried out the operation. Without
	// ErrUndetermined the operation did not take effect and will not.
	GaveUpError = router.GaveUpError
	// MixedClustersError: endpoints belong to different clusters.
	MixedClustersError = router.MixedClustersError
)

// UnreachableError: no endpoint gave a usable answer.
type UnreachableError struct {
	Cause   error    // why the wait ended
	Answers []string // of each endpoint, in their order
}

func (e *UnreachableError) Error() string {
	return "no endpoint answered (" + e.Cause.Error() + "): " + strings.Join(e.Answers, "; ")
}

func (e *UnreachableError) Unwrap() error { return e.Cause }

// OpError is what the methods of Client return: which operation failed, on which key, and why.
type OpError struct {
	Op  string // "get", "put", "delete", "scan"
	Key []byte // user key; of a scan, its start
	Err error
}

// keyCharactersMax is how much of a long key an error shows.
const keyCharactersMax = 80

func (e *OpError) Error() string {
	return e.Op + ` "` + shard.AbbreviateUserKey(e.Key, keyCharactersMax) + `": ` + e.Err.Error()
}

func (e *OpError) Unwrap() error { return e.Err }
