package authn

// A token carries an expiry, until which every node accepts it. Beyond that, a node accepts a token that is in use there: a call with it
// is open, or has begun or ended within the time to live. Several of etcd's client libraries log in only once, and rely on that.
//
// As in etcd, each node knows only of its own calls, and forgets them when it stops. To share them would take a write for each
// token and interval, and a node without a majority could not make it.
//
// This only delays expiry. The signature is checked under every view, so a token still ends with its password, user or key.

import (
	"crypto/sha256"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// tokensUsedMax bounds the tokens that a node remembers without an open call, in about 12 MiB. The one that has been unused for the
// longest time is forgotten, and falls back on its own expiry.
const tokensUsedMax = 1 << 16

// tokenID is the hash of a token with a valid signature.
type tokenID [sha256.Size]byte

// tokenUses has the tokens that are in use on this node. Its times are monotonic, and count from began.
type tokenUses struct {
	began time.Time

	mu    sync.Mutex
	until *simplelru.LRU[tokenID, time.Duration] // in order of use
	open  map[tokenID]int                        // calls that wait
}

func newTokenUses() *tokenUses {
	until, _ := simplelru.NewLRU[tokenID, time.Duration](tokensUsedMax, nil) // fails only without a size
	return &tokenUses{began: time.Now(), until: until, open: map[tokenID]int{}}
}

// inUse reports whether a token is in use at now.
func (u *tokenUses) inUse(id tokenID, now time.Duration) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	until, _ := u.until.Peek(id)
	return now < until || u.open[id] > 0
}

// extend notes that a token was used at now. The end is rounded up to a second, so a busy token takes the lock once a second.
func (u *tokenUses) extend(t *checkedToken, now, ttl time.Duration) {
	until := (now + ttl + time.Second) / time.Second * time.Second
	if t.until.Load() == int64(until) {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	t.until.Store(int64(until))
	u.until.Add(t.id, until)
	for _, oldest, ok := u.until.GetOldest(); ok && oldest <= now; _, oldest, ok = u.until.GetOldest() {
		u.until.RemoveOldest()
	}
}

// beginCall keeps a token in use until endCall.
func (u *tokenUses) beginCall(t *checkedToken) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.open[t.id]++
}

func (u *tokenUses) endCall(t *checkedToken, ttl time.Duration) {
	u.extend(t, time.Since(u.began), ttl)
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.open[t.id]--; u.open[t.id] == 0 {
		delete(u.open, t.id)
	}
}
