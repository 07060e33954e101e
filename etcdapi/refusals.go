package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/refusals"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/shard"
)

// notingRefusals handles a call, and tells `kiloraft doctor` if a limit has ended it. An answer that is too large is
// noted where it is refused, because its error may be replaced on the way.
func notingRefusals(c *rpc.Call, handle func(*rpc.Call) error) error {
	err := handle(c)
	if err != nil {
		rpc.NoteRefusal(c, refusalOf(c, err))
	}
	return err
}

func refusalOf(c *rpc.Call, err error) refusals.Kind {
	if c.Err() != nil {
		err = context.Cause(c)
	}
	kind := refusals.KindOf(err)
	switch err {
	case rpctypes.ErrGRPCRequestTooLarge, rpc.ErrTooLarge:
		kind = refusals.RequestTooLarge
	case rpctypes.ErrGRPCTooManyOps:
		kind = refusals.TooManyOperations
	case rpctypes.ErrGRPCRequestTooManyRequests, rpc.ErrResponseDropped, errNoRoomToJoin, admission.ErrUnread:
		kind = refusals.NoMemory
	case admission.ErrRevisionTooLarge:
		kind = refusals.AnswerTooLarge
	}
	if shard.RefusedInput(err) != shard.NoInput && c.Method.Service == pb.KV_ServiceDesc.ServiceName {
		kind = refusals.RequestTooLarge // a key or a batch: all else is checked before the store sees it
	}
	return kind
}
