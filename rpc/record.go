package rpc

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/calls"
)

// RecordOf returns the record of the call of ctx, or nil.
func RecordOf(ctx context.Context) *calls.Record {
	if c := CallOf(ctx); c != nil {
		return &c.record
	}
	return nil
}

// DescribeCaller returns the caller of ctx for a record. Of one that the gate has refused only the address is known.
func DescribeCaller(ctx context.Context, caller *authn.Caller) calls.Caller {
	described := calls.Caller{Address: caller.Address(), User: caller.User()}
	if owner, shown := caller.Certificate(); shown {
		described.Certificate = owner.Name
	}
	if described.Address == nil {
		if p, ok := peer.FromContext(ctx); ok {
			described.Address = p.Addr
		}
	}
	return described
}

func (m *Method) kind() calls.Kind {
	if m.Waits && m.Name != pb.KV_RangeStream_FullMethodName {
		return calls.Waiting
	}
	return calls.Unary
}

func (c *Call) recordRequest(request proto.Message, size int) {
	if c.server.cfg.Calls != nil {
		q := c.server.cfg.KeysOf(request)
		q.Calls, q.Bytes = 1, size
		c.record.Received(q)
	}
}

func describeResponse(response proto.Message, size int) calls.Response {
	described := calls.Response{Bytes: size}
	switch r := response.(type) {
	case interface{ GetSucceeded() bool }:
		described.CompareFailed = !r.GetSucceeded()
	case interface{ GetWatchId() int64 }:
		described.Watch = r.GetWatchId()
	}
	return described
}
