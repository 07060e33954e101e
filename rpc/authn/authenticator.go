package authn

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// Policy is a node's copy of the cluster's policy. It is safe for concurrent use.
type Policy interface {
	// Held returns the policy without blocking, and its sequence number, which is 0 while authentication is off. leased
	// is false if the node has not read the policy for too long.
	Held() (view *auth.View, sequence uint64, leased bool)
	// Heard returns the newest sequence number that the node has heard of, or nil.
	Heard() *policyseq.Heard
	// Subscribe has f called after a later record was installed, and when the copy is leased again.
	Subscribe(f func())
	// TokenTTL returns how long a token is valid after its login, or its last use.
	TokenTTL() time.Duration
}

// holdMax is how long a node whose copy is stale holds a call. A request to the cluster has the same bound.
const holdMax = 7 * time.Second

// errStale is not one of etcd's errors: after "no leader" its client gives up its watches.
var errStale = status.Error(codes.Unavailable, "kiloraft: this node does not reach the meta shard to confirm users' rights; "+
	"try another node, or ask `kiloraft status` as an admin, without --user")

// Authenticator identifies the callers of one node. It is safe for concurrent use.
type Authenticator struct {
	// NoTokens refuses all passwords and tokens. It is set before the first call.
	NoTokens bool
	// ElectionTimeout extends holdMax. It is set before the first call.
	ElectionTimeout retry.ElectionTimeout

	policy    atomic.Pointer[Policy] // nil until Follow
	tokens    atomic.Pointer[tokenCache]
	uses      *tokenUses
	strangers strangerCalls
	waiting   waitingCalls
	passwords *passwords
	lanes     *lanes
	audit     *audit.Log
	metrics   metrics

	revocations atomic.Pointer[followedList] // nil until FollowRevocations

	mu      sync.Mutex
	changed chan struct{} // closed and replaced when the policy tells of a change
}

// New returns an Authenticator for which authentication is off until Follow is called. log may be nil.
func New(log *audit.Log) *Authenticator {
	m := newMetrics()
	return &Authenticator{
		audit: log, metrics: m, passwords: newPasswords(m.hashes), lanes: newLanes(), uses: newTokenUses(),
		strangers: strangerCalls{open: map[context.Context]int{}},
		waiting:   waitingCalls{calls: map[*waitingCall]struct{}{}},
		changed:   make(chan struct{}),
	}
}

// Follow makes a policy the one that is enforced. It is called once, before the node serves any key.
func (a *Authenticator) Follow(p Policy) {
	a.policy.Store(&p)
	p.Subscribe(a.policyChanged)
}

// noPolicy is the view of a node that belongs to no cluster yet.
var noPolicy = auth.NewView(&auth.Policy{})

func (a *Authenticator) held() (view *auth.View, sequence uint64, leased bool) {
	if p := a.policy.Load(); p != nil {
		return (*p).Held()
	}
	return noPolicy, 0, true
}

func (a *Authenticator) heard() uint64 {
	if p := a.policy.Load(); p != nil {
		return (*p).Heard().Sequence()
	}
	return 0
}

// view returns the node's copy, and whether it is valid by the node's clock.
func (a *Authenticator) view() (view *auth.View, leased bool) { return a.viewSince(0) }

// viewSince returns the node's copy. It is valid if it is leased and has the changes up to a sequence number.
func (a *Authenticator) viewSince(heard uint64) (view *auth.View, valid bool) {
	view, sequence, leased := a.held()
	return view, leased && !policyseq.Outdated(sequence, heard)
}

// LastView returns the node's copy of the policy, however stale. known is false if the node has never had a valid one:
// a copy with authentication off does not expire.
func (a *Authenticator) LastView() (view *auth.View, known bool) {
	view, valid := a.view()
	return view, valid || view.Policy().Enabled
}

// tokenTTL is called only after a view had authentication on.
func (a *Authenticator) tokenTTL() time.Duration { return (*a.policy.Load()).TokenTTL() }

// policyChanged does not block.
func (a *Authenticator) policyChanged() {
	a.mu.Lock()
	close(a.changed)
	a.changed = make(chan struct{})
	a.mu.Unlock()
	a.waiting.reviewSoon()
}

// ValidView returns the policy. While the node's copy is stale it waits, and fails with Unavailable after holdMax.
// It does not wait for changes that the node hears of meanwhile, or a series of them would hold it forever.
func (a *Authenticator) ValidView(ctx context.Context) (*auth.View, error) {
	heard := a.heard()
	if view, valid := a.viewSince(heard); valid {
		return view, nil
	}
	var view *auth.View
	err := a.awaitPolicy(ctx, a.ElectionTimeout.Extend(holdMax), errStale, func() (valid bool) {
		view, valid = a.viewSince(heard)
		return valid
	})
	if err != nil {
		return nil, err
	}
	return view, nil
}

// awaitPolicy waits until a condition holds that changes with the policy. After limit it returns expired.
func (a *Authenticator) awaitPolicy(ctx context.Context, limit time.Duration, expired error, holds func() bool) error {
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	for {
		a.mu.Lock()
		changed := a.changed
		a.mu.Unlock()
		if holds() {
			return nil
		}
		select {
		case <-changed:
		case <-timeout.C:
			return expired
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
}
