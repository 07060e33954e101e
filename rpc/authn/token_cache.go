package authn

import (
	"crypto/sha256"
	"hash/maphash"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/auth"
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
	token string
	id    tokenID
	until atomic.Int64 // the last that tokenUses was told
}

// checkToken returns a token that is valid under a view, and counts that as a use. Its error is "invalid auth token".
func (a *Authenticator) checkToken(view *auth.View, token string) (*checkedToken, error) {
	if a.NoTokens {
		return nil, rpctypes.ErrGRPCInvalidAuthToken
	}
	cache := a.tokens.Load()
	if cache == nil || cache.view != view {
		cache = &tokenCache{view: view, seed: maphash.MakeSeed()}
		a.tokens.Store(cache)
	}
	slot, now := &cache.slots[maphash.String(cache.seed, token)%tokenCacheSlots], time.Since(a.uses.began)
	checked := slot.Load()
	if checked == nil || checked.token != token || int64(now) >= checked.until.Load() {
		rights, expires, err := view.CheckToken(token, 0)
		if err != nil {
			return nil, err
		}
		checked = &checkedToken{grant: grant{view: view, rights: rights}, token: token, id: sha256.Sum256([]byte(token))}
		if uint64(max(0, time.Now().Unix())) >= expires && !a.uses.inUse(checked.id, now) {
			return nil, rpctypes.ErrGRPCInvalidAuthToken
		}
		slot.Store(checked)
	}
	a.uses.extend(checked, now, a.tokenTTL())
	return checked, nil
}
