package server

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/admin"
	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// standbyState joins the node and etcd's API to the service Standby, which is made after them.
type standbyState struct {
	hint    atomic.Bool
	service atomic.Pointer[admin.Standby]
}

func (s *standbyState) resume() {
	if service := s.service.Load(); service != nil {
		service.Continue()
	}
}

func (s *standbyState) read(ctx context.Context) (*standbypb.Record, error) {
	service := s.service.Load()
	if service == nil {
		return nil, shard.ErrUnavailable
	}
	status, err := service.Get(ctx, &standbypb.GetRequest{})
	return status.GetRecord(), err
}

// askServes passes shard.ErrStandby to done unless the cluster serves.
func askServes(r *router.Router, done func(error)) {
	r.Do(shard.Command{Kind: shard.KindGet, Key: standbykeeper.RecordKey()}, 0, func(res shard.Result, err error) {
		var record *standbypb.Record
		if err == nil {
			record, err = standbykeeper.Decode(res.Value)
		}
		if err == nil && !standbykeeper.Serves(record) {
			err = shard.ErrStandby
		}
		done(err)
	})
}

// checkServes is the health check for load balancers.
func checkServes(ctx context.Context, n *node.Node) error {
	if n == nil {
		return shard.ErrUnavailable
	}
	ctx, cancel := context.WithTimeout(ctx, standingWait+n.RoundTrip().Times(2))
	defer cancel()
	_, err := await.Result(ctx, func(done func(any, error)) {
		askServes(n.Router(), func(err error) { done(nil, err) })
	})
	return err
}

// standbyGuard acknowledges a change of users only if it precedes a fence. The standby reads them once more after that.
type standbyGuard struct {
	restoreGuard
	router *router.Router
}

func (g standbyGuard) Change(change func(*auth.View, *auth.Policy) error, done func(*auth.Policy, error)) {
	confirm := func(p *auth.Policy, err error) {
		if err != nil {
			done(p, err)
			return
		}
		askServes(g.router, func(err error) {
			if err != nil {
				err = fmt.Errorf("%w: %v", shard.ErrUndetermined, err)
			}
			done(p, err)
		})
	}
	askServes(g.router, func(err error) {
		if err != nil {
			done(nil, err)
			return
		}
		g.restoreGuard.Change(change, confirm)
	})
}
