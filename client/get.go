package client

import (
	"cmp"
	"context"
	"errors"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// get carries out a Get. Nodes before cluster version 8 cannot choose a revision, so with them the client does.
func (c *Client) get(ctx context.Context, key []byte, o callOptions) (shard.Result, error) {
	x, at := newCall(key), o.readRevision()
	cmd := shard.Command{Kind: shard.KindGet, Key: x.key, Revision: at, AnyReplica: o.anyReplica || o.stale,
		Stale: o.stale, AtNewest: o.at != nil && at == 0 && !o.stale, KeysOnly: o.keysOnly}
	res, err := c.do(ctx, x, &cmd, &router.Options{})
	if o.keysOnly {
		res.Value = nil // an older node sends it
	}
	seen := cmp.Or(at, res.ReadAt)
	switch {
	case o.stale && at == 0 && lacksStaleReads(err):
		o.stale = false
		return c.get(ctx, key, o)
	case err != nil || o.at == nil:
	case seen == 0:
		newest, err := c.newestRevision(ctx)
		if err != nil {
			return shard.Result{}, err
		}
		return c.get(ctx, key, callOptions{revision: new(newest), at: o.at, keysOnly: o.keysOnly})
	default:
		*o.at = seen
	}
	return res, err
}

// lacksStaleReads reports whether a stale read was refused by a node before cluster version 8.
func lacksStaleReads(err error) bool {
	invalid, ok := errors.AsType[*shard.InvalidError](err)
	return ok && invalid.Field == "revision"
}
