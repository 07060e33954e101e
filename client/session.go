package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/shard"
)

// Session is a lease that the client keeps alive. It is safe for concurrent use.
//
// A session ends before the cluster may let its lease expire: when 85 % of the time to live have passed since the last
// answered keep-alive was sent. The rest allows for clocks that run up to 8 % fast or slow. A revoke by somebody else is
// noticed with the next keep-alive. A session that has ended stays so: make a new one.
type Session struct {
	c      *Client
	id     LeaseID
	ttl    time.Duration
	ctx    context.Context // ends with the session, for the same cause
	cancel context.CancelCauseFunc

	// Guarded by sessions.mu:
	err        error
	validUntil time.Duration // on sessions.now
	expiry     *time.Timer
	slot       *keepAliveSlot // nil while a keep-alive is in flight
}

const (
	sessionValidPercent = 85
	keepAlivesPerTTL    = 3
	// The keep-alives that are due within one keepAliveGrid share commands.
	keepAliveGrid    = 100 * time.Millisecond
	keepAliveTimeout = 5 * time.Second
)

var (
	errSessionRevoked  = fmt.Errorf("%w: %w", ErrSessionLost, ErrLeaseNotFound)
	errSessionTimedOut = fmt.Errorf("%w: no keep-alive was answered in time, and the lease may expire; make a new session", ErrSessionLost)
)

// NewSession grants a lease, and keeps it alive three times per ttl until the session ends. ctx bounds only this call.
// Limits and errors are those of Grant. The caller closes the session.
//
// A session survives an outage of half its ttl. Replacing the leader of the meta shard takes about 3 s, so choose 10 s
// or more.
func (c *Client) NewSession(ctx context.Context, ttl time.Duration) (_ *Session, err error) {
	inner, report := c.observe(ctx, "NewSession")
	defer report.end(&err)
	all := &c.sessions
	sent := all.now()
	l, err := inner.Grant(ctx, ttl)
	if now := all.now(); err == nil && now-sent > l.TTL/keepAlivesPerTTL { // the grant has waited for a leader
		sent = now
		l, err = inner.KeepAlive(ctx, l.ID)
	}
	if err != nil {
		return nil, err
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.closed {
		return nil, leaseError("grant", l.ID, ErrClosed)
	}
	if all.open == nil {
		all.open, all.slots = map[*Session]struct{}{}, map[time.Duration]*keepAliveSlot{}
	}
	s := &Session{c: c, id: l.ID, ttl: l.TTL}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	all.open[s] = struct{}{}
	s.expiry = time.AfterFunc(l.TTL, s.expiryDue)
	s.renewed(sent, all.now())
	return s, nil
}

// Client returns the client that keeps the session alive.
func (s *Session) Client() *Client { return s.c }

// Lease returns the ID of the session's lease, for WithLease.
func (s *Session) Lease() LeaseID { return s.id }

// Done returns a channel that is closed when the session ends. Timers stand still while the machine is suspended, so
// afterwards that may be late. Err is never late.
func (s *Session) Done() <-chan struct{} { return s.ctx.Done() }

// Err returns nil while the lease cannot have expired. Afterwards it returns why the session has ended: an error that
// wraps ErrSessionLost, ErrSessionClosed after Close, or ErrClosed after the client was closed.
func (s *Session) Err() error {
	all := &s.c.sessions
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.now() >= s.validUntil {
		s.end(errSessionTimedOut)
	}
	return s.err
}

// expiryDue is the function of the timer. A keep-alive may have been answered since it fired.
func (s *Session) expiryDue() {
	all := &s.c.sessions
	all.mu.Lock()
	defer all.mu.Unlock()
	if left := s.validUntil - all.now(); left > 0 && s.err == nil {
		s.expiry.Reset(left)
		return
	}
	s.end(errSessionTimedOut)
}

// Close ends the session and revokes its lease. It returns when the keys are deleted. A lease that is gone already is no
// error. After an error the lease expires by itself.
func (s *Session) Close(ctx context.Context) (err error) {
	c, report := s.c.observe(ctx, "Session.Close")
	defer report.end(&err)
	s.c.sessions.mu.Lock()
	s.end(ErrSessionClosed)
	s.c.sessions.mu.Unlock()
	if err := c.Revoke(ctx, s.id); !errors.Is(err, ErrLeaseNotFound) {
		return err
	}
	return nil
}

// end ends the session, unless it has ended. sessions.mu is held.
func (s *Session) end(err error) {
	if s.err != nil {
		return
	}
	s.err = err
	s.cancel(err)
	s.expiry.Stop()
	delete(s.c.sessions.open, s)
	if slot := s.slot; slot != nil {
		if delete(slot.sessions, s); len(slot.sessions) == 0 && slot.timer.Stop() {
			delete(s.c.sessions.slots, slot.at)
		}
	}
}

// renewed notes that a grant or keep-alive was answered. It counts from the sending: the answer may have taken any time.
// sessions.mu is held.
func (s *Session) renewed(sent, now time.Duration) {
	s.validUntil = sent + s.ttl/100*sessionValidPercent
	s.expiry.Reset(s.validUntil - now)
	s.scheduleKeepAlive(sent+s.ttl/keepAlivesPerTTL, now)
}

// scheduleKeepAlive is called with sessions.mu held.
func (s *Session) scheduleKeepAlive(at, now time.Duration) {
	c, at := s.c, at.Truncate(keepAliveGrid)
	slot := c.sessions.slots[at]
	if slot == nil {
		added := &keepAliveSlot{at: at, sessions: map[*Session]struct{}{}}
		added.timer = time.AfterFunc(at-now, func() { c.sendKeepAlives(added) })
		slot, c.sessions.slots[at] = added, added
	}
	s.slot, slot.sessions[s] = slot, struct{}{}
}

// sessions has the open sessions of a client. Each is in one slot, or in one keep-alive that is in flight.
type sessions struct {
	clock func() time.Duration // for tests; nil: prod.Clock

	mu     sync.Mutex
	open   map[*Session]struct{}
	slots  map[time.Duration]*keepAliveSlot
	closed bool
}

// keepAliveSlot has the sessions whose keep-alives are due at one time.
type keepAliveSlot struct {
	at       time.Duration
	sessions map[*Session]struct{}
	timer    *time.Timer
}

func (all *sessions) now() time.Duration {
	if all.clock != nil {
		return all.clock()
	}
	return prod.Clock()
}

func (all *sessions) close() {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.closed = true
	for s := range all.open { //order-free: each ends alike
		s.end(ErrClosed)
	}
}

func (c *Client) sendKeepAlives(slot *keepAliveSlot) {
	all := &c.sessions
	all.mu.Lock()
	delete(all.slots, slot.at)
	//order-free: keep-alives are independent
	due := slices.Collect(maps.Keys(slot.sessions))
	for _, s := range due {
		s.slot = nil
	}
	all.mu.Unlock()
	for batch := range slices.Chunk(due, shard.LeaseIDsMax) {
		c.sendKeepAlive(batch)
	}
}

// sendKeepAlive renews sessions by one command. A lease that is denied fails the command, and must not end the other
// sessions, so it is found by bisection.
func (c *Client) sendKeepAlive(batch []*Session) {
	q := &shard.LeaseRequest{IDs: make([]LeaseID, len(batch))}
	for i, s := range batch {
		q.IDs[i] = s.id
	}
	sent := c.sessions.now()
	cmd := shard.Command{Kind: shard.KindKeepAlive, Leases: q}
	c.router.Do(cmd, keepAliveTimeout, func(encoded shard.Result, err error) {
		if half := len(batch) / 2; half > 0 && errors.Is(err, ErrDenied) {
			c.sendKeepAlive(batch[:half])
			c.sendKeepAlive(batch[half:])
			return
		}
		res, err := leaseResultOf(encoded, err)
		c.sessions.keepAliveEnded(batch, sent, res.Leases, err)
	})
}

func (all *sessions) keepAliveEnded(batch []*Session, sent time.Duration, leases []Lease, err error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	now := all.now()
	for i, s := range batch {
		switch {
		case s.err != nil:
		case errors.Is(err, ErrClosed):
			s.end(ErrClosed)
		case errors.Is(err, ErrDenied):
			s.end(fmt.Errorf("%w: %w", ErrSessionLost, err))
		case err != nil || len(leases) != len(batch):
			s.scheduleKeepAlive(now+keepAliveGrid, now)
		case leases[i].TTL != s.ttl: // 0, or that of a later lease with this ID
			s.end(errSessionRevoked)
		default:
			s.renewed(sent, now)
		}
	}
}
