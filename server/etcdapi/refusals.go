package etcdapi

import (
	"context"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/internal/refusals"
	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
	"github.com/kiloraft/kiloraft/shard"
)

// noteRefusal tells `kiloraft doctor` of a refusal for the call of ctx. Strangers cannot raise a warning.
func noteRefusal(ctx context.Context, kind refusals.Kind) {
	if c, ok := ctx.Value(callKey{}).(*call); ok && c.server != nil && !c.caller.IsStranger() {
		c.server.cfg.Refusals.Add(kind, c.method.name)
	}
}

// noteError is noteRefusal for the error with which a call ends. An answer that is too large is noted where it is
// refused, because its error may be replaced on the way.
func (c *call) noteError(err error) {
	if c.Err() != nil {
		err = context.Cause(c)
	}
	kind := refusals.KindOf(err)
	switch err {
	case rpctypes.ErrGRPCRequestTooLarge:
		kind = refusals.RequestTooLarge
	case rpctypes.ErrGRPCTooManyOps:
		kind = refusals.TooManyOperations
	case rpctypes.ErrGRPCRequestTooManyRequests, errResponseDropped, errNoRoomToJoin, admission.ErrUnread:
		kind = refusals.NoMemory
	case admission.ErrRevisionTooLarge:
		kind = refusals.AnswerTooLarge
	}
	if shard.RefusedInput(err) != shard.NoInput && c.method.ofKV {
		kind = refusals.RequestTooLarge // a key or a batch: all else is checked before the store sees it
	}
	noteRefusal(c, kind)
}
