package authn

// Logins that succeed are not limited. But the outcome is not known in advance, so each login draws from a bucket, and gets the token
// back if it succeeds. There are three buckets:
//
//	lane.guesses    before the cache is asked   or the cache would test guesses at full speed
//	lane.failures   before a slow answer        so that one lane cannot empty the node's bucket
//	lanes.failures  before bcrypt               so that failures take about 6 % of bcrypt's cores
//
// One lane per address would let a flood lock out all clients behind a gateway, or on loopback. So a lane is chosen by the best evidence
// that the caller is not the flood:
//
//	the caller                                       shares its lane with
//	shows a token of the user, perhaps expired       those who show one of that user
//	is on a connection where no login has failed     such logins of that user from its network
//	any other                                        all such logins from its network

import (
	"context"
	"hash/maphash"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// lanesMax bounds a table. Keys with the same hash share a lane. An evicted lane would be a full bucket for an attacker.
	lanesMax = 2048

	guessBurst    = 100
	guessInterval = 100 * time.Millisecond

	// The intervals of failures are those for bcrypt's default cost, which takes about 60 ms. A lane's is below the 2 s that etcdctl
	// gives a login.
	laneFailureBurst    = 10
	laneFailureInterval = 1500 * time.Millisecond
	nodeFailureBurst    = 24
	nodeFailureInterval = time.Second
)

// lanes limits the logins of a node that fail. It is safe for concurrent use.
type lanes struct {
	failures *bucket
	seed     maphash.Seed

	mu            sync.Mutex
	withToken     laneTable
	beforeFailure laneTable
	afterFailure  laneTable
	failed        map[context.Context]bool // the open connections on which a login has failed, by Connection.Closed
}

type lane struct{ guesses, failures *bucket }

// laneTable has the lanes of one kind of evidence, by the hash of their laneKey.
type laneTable [lanesMax]*lane

// laneKey has a network, a user, or both.
type laneKey struct {
	network netip.Prefix
	user    string
}

func newLanes() *lanes {
	return &lanes{failures: newBucket(nodeFailureBurst), seed: maphash.MakeSeed(), failed: map[context.Context]bool{}}
}

func (l *lanes) laneOf(caller Caller, try attempt) *lane {
	l.mu.Lock()
	defer l.mu.Unlock()
	table, key := &l.beforeFailure, laneKey{networkOf(caller.address), try.user}
	switch {
	case try.hasToken:
		table, key = &l.withToken, laneKey{user: try.user}
	case caller.connection == nil || l.failed[caller.connection.Closed()]:
		table, key = &l.afterFailure, laneKey{network: key.network}
	}
	slot := &table[maphash.Comparable(l.seed, key)%lanesMax]
	if *slot == nil {
		*slot = &lane{guesses: newBucket(guessBurst), failures: newBucket(laneFailureBurst)}
	}
	return *slot
}

// noteFailure remembers a failed login until its connection ends.
func (l *lanes) noteFailure(caller Caller) {
	if caller.connection == nil {
		return
	}
	closed := caller.connection.Closed()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed[closed] {
		return
	}
	l.failed[closed] = true
	context.AfterFunc(closed, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.failed, closed)
	})
}

// networkOf returns an IPv4 address, or the /64 of an IPv6 address: one machine may use all of that.
func networkOf(address net.Addr) netip.Prefix {
	tcp, _ := address.(*net.TCPAddr)
	ip := tcp.AddrPort().Addr().Unmap()
	network, _ := ip.Prefix(min(ip.BitLen(), 64)) // the length is valid
	return network
}

// bucket is a token bucket whose tokens can be given back. Callers wait in order, and a refund wakes the first. A rate.Limiter
// cannot do that, so a burst of correct logins would pass at the rate of wrong ones.
type bucket struct {
	taken chan struct{} // has an element for each token that is out

	mu     sync.Mutex
	fullAt time.Time // when the last spent token returns
}

func newBucket(burst int) *bucket { return &bucket{taken: make(chan struct{}, burst)} }

// take waits for a token, and returns false if ctx ends first. The token must be refunded or spent.
func (b *bucket) take(ctx context.Context) bool {
	select {
	case b.taken <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (b *bucket) refund() { <-b.taken }

// spend returns a token one interval after the one that was spent before.
func (b *bucket) spend(interval time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	wait := max(time.Until(b.fullAt), 0) + interval
	b.fullAt = time.Now().Add(wait)
	time.AfterFunc(wait, b.refund)
}

// settle spends a token on a wrong password, and refunds it otherwise.
func (b *bucket) settle(outcome verdict, interval time.Duration) {
	if outcome == wrong {
		b.spend(interval)
	} else {
		b.refund()
	}
}
