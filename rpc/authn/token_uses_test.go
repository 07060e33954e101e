package authn

import (
	"context"
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func (r *rig) expectRefused(ctx context.Context, when string) {
	r.t.Helper()
	if _, err := r.Identify(ctx); err != rpctypes.ErrGRPCInvalidAuthToken {
		r.t.Errorf("%s: %v", when, err)
	}
}

func TestTokenInUseDoesNotExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		ctx, unused := with(r.connect(Port{}), "token", r.token("app")), with(r.connect(Port{}), "token", r.token("other"))
		for i := range 6 {
			time.Sleep(tokenTTL)
			if i%2 == 1 { // a new view empties the cache
				r.change(grantRead("x", "y"))
			}
			r.identify(ctx)
		}
		r.expectRefused(unused, "the token that was not used")
		time.Sleep(tokenTTL + time.Second)
		r.expectRefused(ctx, "after its last use")
		r.expectRefused(ctx, "after a call that was refused")
	})
}

func TestOpenCallKeepsItsTokenInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		ctx := with(r.connect(Port{}), "token", r.token("app"))
		first, second := r.identify(ctx).OnLoss(func(error) {}), r.identify(ctx).OnLoss(func(error) {})
		first()
		time.Sleep(3 * tokenTTL)
		r.identify(ctx)
		time.Sleep(3 * tokenTTL)
		second()
		time.Sleep(tokenTTL)
		r.identify(ctx)
		time.Sleep(tokenTTL + time.Second)
		r.expectRefused(ctx, "after its last call")
		if len(r.uses.open) != 0 {
			t.Errorf("open calls: %v", r.uses.open)
		}
	})
}

func TestTokenInUseIsRevoked(t *testing.T) {
	for name, edits := range map[string][]edit{"password": {newPassword}, "user": {deleteApp}, "key": {disable, enable(2)}} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			ctx := with(r.connect(Port{}), "token", r.token("app"))
			defer r.identify(ctx).OnLoss(func(error) {})()
			time.Sleep(2 * tokenTTL)
			r.identify(ctx)
			r.change(edits...)
			r.expectRefused(ctx, name)
		})
	}
}

func TestUsesOfTokensAreBounded(t *testing.T) {
	u, steady := newTokenUses(), &checkedToken{id: tokenID{31: 1}}
	var now time.Duration
	for i := range 2 * tokensUsedMax {
		now = time.Duration(i) * time.Millisecond
		other := &checkedToken{}
		binary.BigEndian.PutUint64(other.id[:], uint64(i))
		u.extend(other, now, tokenTTL)
		if i%(tokensUsedMax/2) == 0 {
			u.extend(steady, now, tokenTTL)
		}
	}
	if u.until.Len() != tokensUsedMax || !u.inUse(steady.id, now) {
		t.Errorf("%d tokens; the steady one is among them: %v", u.until.Len(), u.inUse(steady.id, now))
	}
	if u.extend(steady, now+2*tokenTTL, tokenTTL); u.until.Len() != 1 {
		t.Errorf("%d tokens after all but one have expired", u.until.Len())
	}
}
