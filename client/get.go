package client

import (
	"cmp"
	"context"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// get carries out a Get.
func (c *Client) get(ctx context.Context, key []byte, o callOptions) (shard.Result, error) {
	x, err := c.newKeyCall(key)
	if err != nil {
		return shard.Result{}, err
	}
	at := o.readRevision()
	cmd := shard.Command{Kind: shard.KindGet, Key: x.key, Revision: at, AnyReplica: o.anyReplica || o.stale,
		Stale: o.stale, AtNewest: o.at != nil && at == 0 && !o.stale, KeysOnly: o.keysOnly, Poll: o.tentative}
	res, err := c.do(ctx, x, &cmd, &router.Options{})
	if err == nil && o.at != nil {
		*o.at = cmp.Or(at, res.ReadAt)
	}
	return res, err
}
