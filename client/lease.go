package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

type (
	// LeaseID identifies a lease on keys while it exists. IDs are from 1 to 1<<63-1; 0 is no lease.
	LeaseID = shard.LeaseID
	// Lease is the state of a lease at one moment. Its fields are:
	//
	//	ID         LeaseID
	//	TTL        time.Duration  what a grant and each keep-alive give it
	//	Remaining  time.Duration  until it expires
	//	Ending     bool           it has expired or is revoked, and some of its keys may not be deleted yet
	Lease = shard.Lease
)

// Limits of a lease's time to live.
const (
	LeaseTTLMin = shard.LeaseTTLMin // 2 s
	LeaseTTLMax = shard.LeaseTTLMax // about 285 years
)

// Grant creates a lease. Keys that are put WithLease are deleted when it ends: by Revoke, or when ttl has passed
// since the grant or the last KeepAlive. Time in which the meta shard has no leader does not count, and a change of
// its leader may add a few seconds. NewSession grants a lease and keeps it alive.
//
// A ttl below LeaseTTLMin becomes that; one above LeaseTTLMax is an InvalidError. The cluster chooses the ID, unless
// WithLease names one. If it does, it also raises ttl to twice its election timeout, which is 1 s by default.
// Grant fails with ErrLeaseExists if that is in use, and with ErrTooManyLeases. After
// ErrUndetermined a lease may exist, and expires by itself.
//
// With authentication on, KeepAlive, Revoke and a put with the lease fail with a DeniedError unless the user may write
// all keys that the lease has, as in etcd.
func (c *Client) Grant(ctx context.Context, ttl time.Duration, opts ...CallOption) (_ Lease, err error) {
	c, report := c.observe(ctx, "Grant")
	defer report.end(&err)
	o, err := collectOptions(takesLease, opts)
	if err != nil {
		return Lease{}, leaseError("grant", 0, err)
	}
	return onlyLease(c.AskLessor(ctx, shard.KindGrant, shard.LeaseRequest{ID: o.lease, TTL: max(ttl, 0)}))
}

// KeepAlive gives a lease its whole time to live again, once. It fails with ErrLeaseNotFound if the lease has ended,
// and with an InvalidError for the lease of a key that was put WithTTL. For many leases use KeepAliveAll, or sessions.
func (c *Client) KeepAlive(ctx context.Context, id LeaseID) (_ Lease, err error) {
	c, report := c.observe(ctx, "KeepAlive")
	defer report.end(&err)
	l, err := onlyLease(c.askLessor(ctx, shard.KindKeepAlive, &shard.LeaseRequest{IDs: []LeaseID{id}}))
	if err == nil && l.TTL == 0 {
		l, err = Lease{}, ErrLeaseNotFound
	}
	return l, leaseError("keep alive", id, err)
}

// KeepAliveAll is KeepAlive for up to 10,000 leases in one command. It returns them in the order of ids. One
// that has ended has TTL 0. If one is refused the call fails, although others may have been renewed.
func (c *Client) KeepAliveAll(ctx context.Context, ids []LeaseID) (_ []Lease, err error) {
	c, report := c.observe(ctx, "KeepAliveAll")
	defer report.end(&err)
	res, err := c.AskLessor(ctx, shard.KindKeepAlive, shard.LeaseRequest{IDs: ids})
	return res.Leases, err
}

// Revoke ends a lease, and returns when all its keys are deleted. They are deleted at one revision, however many they
// are. It fails with ErrLeaseNotFound if there is no such lease.
//
// Every shard has to answer. If one does not, or if ctx ends, the error is ErrUndetermined. The cluster completes an end
// that has begun, and Revoke may be called again to wait for it.
//
// The lease of a key that was put WithTTL is refused with an InvalidError. Delete the key instead.
func (c *Client) Revoke(ctx context.Context, id LeaseID) (err error) {
	c, report := c.observe(ctx, "Revoke")
	defer report.end(&err)
	_, err = c.AskLessor(ctx, shard.KindRevoke, shard.LeaseRequest{ID: id})
	return err
}

// RevokeWithRevision is Revoke, and returns the revision at which the lease ended: that of the last deletes of its keys.
// If the call found no keys to delete, it is a revision that was the newest during the call. A read at the revision finds
// none of the keys. It costs one or two more questions to the meta shard. After a change of leader during the call it
// is the newest revision, unless the user may read all keys.
func (c *Client) RevokeWithRevision(ctx context.Context, id LeaseID) (_ Revision, err error) {
	c, report := c.observe(ctx, "RevokeWithRevision")
	defer report.end(&err)
	if sharedlease.IsID(id) {
		return 0, leaseError("revoke", id, sharedlease.ErrControl)
	}
	before, err := c.newestRevision(ctx)
	if err != nil {
		return 0, leaseError("revoke", id, err)
	}
	res, err := c.do(ctx, newCall(), &shard.Command{Kind: shard.KindRevoke, Leases: &shard.LeaseRequest{ID: id, User: auth.UserOf(ctx)}}, &router.Options{})
	if err != nil {
		return 0, leaseError("revoke", id, err)
	}
	if res.Revision != 0 {
		return max(res.Revision, before), nil // an expiry or another revoke may have deleted the keys before this call
	}
	revision, err := c.newestRevision(ctx)
	if lost := res.Found; err == nil && lost && revision > before {
		newest := revision
		revision, err = c.lastDetached(ctx, id, before, newest)
		if _, denied := errors.AsType[*DeniedError](err); denied {
			revision, err = newest, nil
		}
	}
	if err != nil { // its own error would say that nothing was done
		return 0, leaseError("revoke", id, fmt.Errorf("%w: the lease has ended, and its revision is not known: %v", ErrUndetermined, err))
	}
	return revision, nil
}

// Bounds of lastDetached. A change of leader sends all revokes in flight there at once, also on a node's own client.
const (
	searchesMax       = 4 // of one client at a time; the others wait
	searchBufferBytes = 256 << 10
)

// lastDetached returns the last revision in (after, upTo] at which a key lost a lease, or after if there is none. It
// reads all events of that time. The lessor needs this only after a fault: the revision of deletes is in no record.
func (c *Client) lastDetached(ctx context.Context, id LeaseID, after, upTo Revision) (last Revision, err error) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	select {
	case c.searches <- struct{}{}:
		defer func() { <-c.searches }()
	case <-ctx.Done():
		return 0, c.gaveUp(shard.UserSpan(), ctx.Err())
	}
	last = after
	o := WatchOptions{From: after + 1, Previous: true, BufferBytes: searchBufferBytes, Fragments: true}
	err = c.withoutPrefix().replay(ctx, o, upTo, func(e *Event) bool {
		if e.Previous != nil && e.Previous.Lease == id {
			last = e.Revision
		}
		return true
	})
	return last, err
}

// TimeToLive returns the state of a lease. It fails with ErrLeaseNotFound if the lease has ended. LeaseKeys returns its
// keys.
func (c *Client) TimeToLive(ctx context.Context, id LeaseID) (_ Lease, err error) {
	c, report := c.observe(ctx, "TimeToLive")
	defer report.end(&err)
	return onlyLease(c.AskLessor(ctx, shard.KindTimeToLive, shard.LeaseRequest{ID: id}))
}

// LeaseKeys returns the keys whose values have a lease, in order. They belong to the caller. They are read in pages, for
// which every shard has to answer. A key that gets or loses the lease meanwhile may be listed or not. An error ends the
// sequence: ErrLeaseNotFound if the lease has ended, a DeniedError if it has a key that the user may not read.
func (c *Client) LeaseKeys(ctx context.Context, id LeaseID) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		var err error
		c, report := c.observe(ctx, "LeaseKeys")
		defer report.end(&err)
		for page, failure := range c.leasePages(ctx, shard.KindLeaseKeys, id) {
			if err = leaseError("list keys of", id, failure); err != nil {
				yield(nil, err)
				return
			}
			for _, k := range page.Keys {
				if c.keys.all.Contains(k.Key) && !yield(c.keys.userKey(k.Key), nil) {
					return
				}
			}
		}
	}
}

// Leases returns all leases in order of ID, also those that are ending. They are read in pages. A lease that begins or
// ends meanwhile may be listed or not. An error ends the sequence: a DeniedError if a lease has a key that the
// user may not read.
func (c *Client) Leases(ctx context.Context) iter.Seq2[Lease, error] {
	return func(yield func(Lease, error) bool) {
		var err error
		c, report := c.observe(ctx, "Leases")
		defer report.end(&err)
		for page, failure := range c.leasePages(ctx, shard.KindListLeases, 0) {
			if err = leaseError("list every", 0, failure); err != nil {
				yield(Lease{}, err)
				return
			}
			for _, l := range page.Leases {
				if !yield(l, nil) {
					return
				}
			}
		}
	}
}

func (c *Client) leasePages(ctx context.Context, kind shard.Kind, first LeaseID) iter.Seq2[shard.LeaseResult, error] {
	return func(yield func(shard.LeaseResult, error) bool) {
		for from := (shard.LeasedKey{Lease: first}); ; {
			page, err := c.askLessor(ctx, kind, &shard.LeaseRequest{From: from})
			if from = page.Next; !yield(page, err) || err != nil || from.Lease == 0 {
				return
			}
		}
	}
}

// AskLessor is for Kiloraft's own packages, and may change in any release. Use Grant, KeepAliveAll, Revoke and
// TimeToLive, whose commands it sends. It takes their whole request and returns their whole result: a restore needs
// Ownerless, and etcd's API needs Newest. After a success there is a lease for each one that was named, except in a
// revoke.
func (c *Client) AskLessor(ctx context.Context, kind shard.Kind, q shard.LeaseRequest) (
	_ shard.LeaseResult, err error) {
	c, report := c.observe(ctx, "AskLessor")
	defer report.end(&err)
	op, leases := "", 1
	switch kind {
	case shard.KindGrant:
		op = "grant"
	case shard.KindKeepAlive:
		op, leases = "keep alive", len(q.IDs)
	case shard.KindRevoke:
		op = "revoke"
	case shard.KindTimeToLive:
		op = "read"
	default:
		panic(fmt.Sprintf("AskLessor of kind %d", kind))
	}
	res, err := c.askLessor(ctx, kind, &q)
	if err == nil && kind != shard.KindRevoke && len(res.Leases) != leases {
		err = fmt.Errorf("%w: %d leases instead of %d", shard.ErrMalformed, len(res.Leases), leases)
	}
	return res, leaseError(op, q.ID, err)
}

func (c *Client) askLessor(ctx context.Context, kind shard.Kind, q *shard.LeaseRequest) (shard.LeaseResult, error) {
	q.User = auth.UserOf(ctx)
	shared := (kind == shard.KindRevoke && sharedlease.IsID(q.ID)) || slices.ContainsFunc(q.IDs, sharedlease.IsID)
	if shared && !q.Ownerless { // the lessor refuses only from cluster version 15 on
		return shard.LeaseResult{}, sharedlease.ErrControl
	}
	q.Ownerless = q.Ownerless && kind == shard.KindGrant // before version 15 only a grant may have the mark
	res, err := c.do(ctx, newCall(), &shard.Command{Kind: kind, Leases: q}, &router.Options{})
	if _, refused := errors.AsType[*InvalidError](err); refused && shared { // so the cluster knows the mark
		q.Ownerless = true
		res, err = c.do(ctx, newCall(), &shard.Command{Kind: kind, Leases: q}, &router.Options{})
	}
	return leaseResultOf(res, err)
}

func leaseResultOf(res shard.Result, err error) (shard.LeaseResult, error) {
	if err != nil {
		return shard.LeaseResult{}, err
	}
	decoded, err := shard.DecodeLeaseResult(res.Value)
	decoded.Newest = res.ReadAt
	return decoded, err
}

func onlyLease(res shard.LeaseResult, err error) (Lease, error) {
	switch {
	case err != nil:
		return Lease{}, err
	case len(res.Leases) != 1:
		return Lease{}, fmt.Errorf("%w: %d leases instead of one", shard.ErrMalformed, len(res.Leases))
	}
	return res.Leases[0], nil
}

// LeaseError is what the methods about leases return: which operation failed, on which lease, and why.
type LeaseError struct {
	Op    string  // "grant", "keep alive", "revoke"
	Lease LeaseID // 0: none in particular
	Err   error
}

func leaseError(op string, id LeaseID, err error) error {
	if err == nil {
		return nil
	}
	return &LeaseError{Op: op, Lease: id, Err: err}
}

func (e *LeaseError) Error() string {
	if e.Lease == 0 {
		return fmt.Sprintf("%s lease: %v", e.Op, e.Err)
	}
	return fmt.Sprintf("%s lease %v: %v", e.Op, e.Lease, e.Err)
}

func (e *LeaseError) Unwrap() error { return e.Err }

// attachingUser returns the user for whom a node's client sends a write with leases, and otherwise "".
func attachingUser(ctx context.Context, cmd *shard.Command) string {
	if cmd.Lease == 0 && cmd.Kind != shard.KindBatch {
		return ""
	}
	user := auth.UserOf(ctx)
	if user == "" {
		return ""
	}
	if then, otherwise := cmd.PutLeases(); len(then)+len(otherwise) == 0 {
		return ""
	}
	return user
}
