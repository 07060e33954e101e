package client

// A key with a time to live is attached to a lease that lives a little longer. TTLs are rounded up to a multiple of a
// step, and those that are then equal form a class. A lease of the class lives one step longer than that, so puts can
// share it for part of a step:
//
//	lease   |-- step --|------------ rounded TTL ------------|
//	puts    | | | |
//
// Processes share leases, too, or else each `kv put --ttl` would need one. They derive the operation of the grant from
// the class and the wall clock, and the lessor answers a repeated operation of the same user with the lease that it has
// granted. The wall clock only names the lease. Whether that lives long enough follows from the lessor's answer.
//
// Invariant: a put gets only a lease that expires no sooner than the TTL after the start of its call.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// WithTTL makes the keys of Put, MultiPut, CompareAndSwap and Tx.Put expire, and those that Add and Tx.Add create. In a
// Batch it applies to the puts and adds that name no lease. The cluster deletes the keys, also if the program has ended.
// A later put replaces the time to live, or removes it if it has none.
//
// A key lives for at least ttl from the start of the call. It is due at most 2 s or 2 % of ttl later than ttl after the
// call, whichever is more. Outages add to that as they do to any lease; see Grant. After a restore, or the
// promotion of a standby, the whole ttl begins anew.
//
// The keys share leases with those that the same user puts at about the same time, in any process. One ttl needs at
// most about 400 leases at a time, if the clocks of these processes agree. So Revoke and KeepAlive refuse such a
// key's lease: delete the key, or put it again.
//
// The call fails with an InvalidError if ttl is below LeaseTTLMin or above 250 years, and with WithLease or
// WithOperation.
func WithTTL(ttl time.Duration) CallOption {
	return func(o *callOptions) { o.ttl = &ttl }
}

const (
	ttlMax = 250 * 365 * 24 * time.Hour // leaves two steps up to LeaseTTLMax
	// A step is a power of two of seconds, and a TTL has at least ttlSteps unless it is short. So there are fewer than
	// 3,000 classes.
	ttlSteps = 100
	// sharedUseMax bounds the use of one answer. A restore may replace the lease by one with the same ID.
	sharedUseMax = time.Second
)

func (o *callOptions) checkTTL() error {
	invalid := func(reason string) error { return &InvalidError{Field: "time to live", Reason: reason} }
	switch {
	case o.ttl == nil:
		return nil
	case *o.ttl < LeaseTTLMin || *o.ttl > ttlMax:
		return invalid(fmt.Sprintf("is %v, and must be from %v to 250 years", *o.ttl, LeaseTTLMin))
	case o.lease != 0:
		return invalid("cannot be combined with a lease; give one of the two")
	case o.operation != nil:
		return invalid("cannot be combined with an operation; grant a lease, and store its ID with the operation")
	}
	return nil
}

// ttlClass has the lease of the TTLs that are rounded to the same one. It is safe for concurrent use.
type ttlClass struct {
	rounded, step time.Duration
	granting      chan struct{} // a mutex for which a call can stop waiting
	current       atomic.Pointer[sharedLease]
}

type sharedLease struct {
	id          LeaseID
	usableUntil time.Duration // the latest start of a call, on sessions.now
	class       *ttlClass
}

func roundTTL(ttl time.Duration) (rounded, step time.Duration) {
	step = time.Second << max(bits.Len64(uint64(ttl/ttlSteps/time.Second))-1, 0)
	return (ttl + step - 1).Truncate(step), step
}

// leaseFor returns a lease that lives for at least ttl from now on.
func (c *Client) leaseFor(ctx context.Context, ttl time.Duration) (*sharedLease, error) {
	began, class := c.sessions.now(), c.classOf(ttl)
	if l := class.leaseAt(began); l != nil {
		return l, nil
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	l, err := c.renewClass(ctx, class, began)
	if err != nil && ctx.Err() != nil { // the call's own grant may have just begun, or not at all
		err = c.gaveUp(shard.SystemSpan(), ctx.Err())
	}
	return l, leaseError("grant", 0, asNotWritten(err))
}

// renewClass grants a lease for a call that began at a time, unless the call before it has.
func (c *Client) renewClass(ctx context.Context, class *ttlClass, began time.Duration) (*sharedLease, error) {
	select {
	case class.granting <- struct{}{}:
		defer func() { <-class.granting }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if l := class.leaseAt(began); l != nil {
		return l, nil
	}
	l, err := c.grantShared(ctx, class)
	class.current.Store(l)
	return l, err
}

// asNotWritten takes ErrUndetermined out of the error of a grant, because the caller's write was not sent.
func asNotWritten(err error) error {
	if !errors.Is(err, ErrUndetermined) {
		return err
	}
	return cmp.Or(withoutEffect(err), errors.New("its answer was lost; nothing was written, so call again"))
}

func (c *Client) classOf(ttl time.Duration) *ttlClass {
	rounded, step := roundTTL(ttl)
	class, ok := c.ttlClasses.Load(rounded + step)
	if !ok {
		added := &ttlClass{rounded: rounded, step: step, granting: make(chan struct{}, 1)}
		class, _ = c.ttlClasses.LoadOrStore(rounded+step, added)
	}
	return class.(*ttlClass)
}

// leaseAt returns the lease for a call that began at a time, or nil.
func (t *ttlClass) leaseAt(began time.Duration) *sharedLease {
	if l := t.current.Load(); l != nil && began <= l.usableUntil {
		return l
	}
	return nil
}

// grantShared finds or grants the lease of the current half step.
func (c *Client) grantShared(ctx context.Context, class *ttlClass) (*sharedLease, error) {
	sent, ttl := c.sessions.now(), class.rounded+class.step
	grant := func(period int64) (Lease, error) {
		cmd := shard.Command{Kind: shard.KindGrant, Leases: &shard.LeaseRequest{TTL: ttl}}
		options := router.Options{Operation: Operation{ID: sharedlease.Operation(ttl, period)}}
		return onlyLease(leaseResultOf(c.do(ctx, newCall(), &cmd, &options)))
	}
	l, err := grant(time.Now().UnixNano() / int64(class.step/2))
	if err != nil {
		return nil, err
	}
	// Half of the surplus is left for the drift of clocks, and for the time that a put takes.
	surplus := l.Remaining - class.rounded
	if sharedlease.IsID(l.ID) && l.TTL == ttl && surplus >= class.step/4 {
		return &sharedLease{id: l.ID, usableUntil: sent + min(surplus/2, sharedUseMax), class: class}, nil
	}
	// The granter's clock is ahead of this one, or the lessor shares no leases. A random period yields a new
	// lease, which is still marked as shared: it gets the unrelated keys of this client.
	sent = c.sessions.now()
	if l, err = grant(rand.Int64()); err != nil {
		return nil, err
	}
	return &sharedLease{id: l.ID, usableUntil: sent + class.step/2, class: class}, nil
}

// sharedLeaseAttempts bounds the leases that a write tries after ErrLeaseNotFound: a restore may have revoked the
// shared one, or the write has waited for longer than its TTL. But a batch may also name other leases.
const sharedLeaseAttempts = 3

// checkKeepsLease refuses a put that names a shared lease by its ID, unless the key has that lease already.
func (c *Client) checkKeepsLease(ctx context.Context, key []byte, id LeaseID) error {
	if !sharedlease.IsID(id) {
		return nil
	}
	kv, err := c.Get(ctx, key)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	if kv.Lease == id {
		return nil
	}
	if _, err := c.TimeToLive(ctx, id); err != nil {
		return err
	}
	return sharedlease.ErrAttach
}

// discard makes the next call ask for a lease.
func (l *sharedLease) discard() { l.class.current.CompareAndSwap(l, nil) }

// isLeaseRefused reports whether a write has done nothing because one of its leases has ended.
func isLeaseRefused(err error) bool {
	return errors.Is(err, ErrLeaseNotFound) && !errors.Is(err, ErrUndetermined)
}

// writeWithTTL calls write with options in which a lease stands for their TTL, if they have one.
func (c *Client) writeWithTTL(ctx context.Context, o callOptions, write func(callOptions) error) error {
	if o.ttl == nil {
		return write(o)
	}
	for attempt := 1; ; attempt++ {
		l, err := c.leaseFor(ctx, *o.ttl)
		if err != nil {
			return err
		}
		o.lease = l.id
		err = write(o)
		if !isLeaseRefused(err) || attempt == sharedLeaseAttempts {
			return err
		}
		l.discard()
	}
}

// multiPutWithTTL asks for a lease for each portion, because all pairs together may take longer than the TTL.
func (c *Client) multiPutWithTTL(ctx context.Context, pairs []KeyValue, o callOptions) ([]Revision, []error) {
	put := untilGivenUp(func(pairs []KeyValue) ([]Revision, []error) { return c.putPortionWithTTL(ctx, pairs, o) })
	revisions, errs := make([]Revision, 0, len(pairs)), make([]error, 0, len(pairs))
	for portion := range slices.Chunk(pairs, multiOpsMax) {
		written, failed := put(portion)
		revisions, errs = append(revisions, written...), append(errs, failed...)
	}
	if cmp.Or(errs...) == nil {
		return revisions, nil
	}
	return revisions, errs
}

// putPortionWithTTL returns an element of errs for each pair, also if all are written.
func (c *Client) putPortionWithTTL(ctx context.Context, pairs []KeyValue, o callOptions) ([]Revision, []error) {
	revisions, errs, pending := make([]Revision, len(pairs)), make([]error, len(pairs)), make([]int, len(pairs))
	for i := range pending {
		pending[i] = i
	}
	err := c.writeWithTTL(ctx, o, func(o callOptions) error {
		portion := make([]KeyValue, len(pending))
		for j, i := range pending {
			portion[j] = pairs[i]
		}
		written, failed := c.multiPut(ctx, portion, o)
		for j, i := range pending {
			revisions[i], errs[i] = written[j], nil
			if failed != nil {
				errs[i] = failed[j]
			}
		}
		pending = slices.DeleteFunc(pending, func(i int) bool { return !isLeaseRefused(errs[i]) })
		if len(pending) > 0 {
			return ErrLeaseNotFound
		}
		return nil
	})
	for _, i := range pending {
		errs[i] = &OpError{Op: "put", Key: pairs[i].Key, Err: err}
	}
	return revisions, errs
}
