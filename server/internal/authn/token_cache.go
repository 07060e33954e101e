package authn

import (
	"hash/maphash"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/auth"
)

const tokenCacheSlots = 2048

// tokenCache has tokens that are valid under one view, so that a call costs no HMAC. A token has one slot, and displaces what is there.
type tokenCache struct {
	view  *auth.View
	seed  maphash.Seed
	slots [tokenCacheSlots]atomic.Pointer[checkedToken]
}

type checkedToken struct {
	grant
	token   string
	expires uint64
}

// checkToken returns what a token grants under a view, or "invalid auth token".
func (a *Authenticator) checkToken(view *auth.View, token string) (*grant, error) {
	cache := a.tokens.Load()
	if cache == nil || cache.view != view {
		cache = &tokenCache{view: view, seed: maphash.MakeSeed()}
		a.tokens.Store(cache)
	}
	slot, now := &cache.slots[maphash.String(cache.seed, token)%tokenCacheSlots], uint64(max(0, time.Now().Unix()))
	if known := slot.Load(); known != nil && known.token == token && now < known.expires {
		return &known.grant, nil
	}
	rights, expires, err := view.CheckToken(token, now)
	if err != nil {
		return nil, err
	}
	checked := &checkedToken{grant{view: view, rights: rights}, token, expires}
	slot.Store(checked)
	return &checked.grant, nil
}
