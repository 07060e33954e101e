package server

//lint:file-ignore SA1019 This file serves the deprecated service.

import (
	"cmp"
	"context"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/server/internal/audit"
	"github.com/kiloraft/kiloraft/server/internal/authn"
	"github.com/kiloraft/kiloraft/shard/replica"
)

// authorizeKV returns a DeniedError unless the caller may make a request of kiloraft.v1.KV. Every handler calls it first (admit): the
// node's own client, which executes the request, may do everything.
func authorizeKV(ctx context.Context, request any) error {
	caller := authn.FromContext(ctx)
	if caller.Rights().IsRoot() {
		return nil
	}
	err := requireKV(caller.Rights(), request)
	if err != nil {
		method, _ := grpc.Method(ctx)
		caller.Record(ctx, audit.Event{Kind: audit.Refusal, Action: method, Err: err})
	}
	return err
}

// requireKV demands the rights of the native command that a request becomes.
func requireKV(rights *auth.Rights, request any) error {
	switch q := request.(type) {
	case *pb.GetRequest:
		return replica.RequireKey(rights, auth.Read, q.Key)
	case *pb.PutRequest:
		return replica.RequireKey(rights, auth.Write, q.Key)
	case *pb.DeleteRequest:
		return replica.RequireKey(rights, auth.Write, q.Key)
	case *pb.CasRequest:
		return replica.RequireKey(rights, auth.ReadWrite, q.Key)
	case *pb.ScanRequest:
		return replica.RequireRange(rights, auth.Read, q.Start, unboundedIfEmpty(q.End))
	case *pb.DeleteRangeRequest:
		return replica.RequireRange(rights, auth.ReadWrite, q.Start, unboundedIfEmpty(q.End))
	case *pb.MultiGetRequest:
		return firstError(q.Keys, func(key []byte) error { return replica.RequireKey(rights, auth.Read, key) })
	case *pb.MultiPutRequest:
		return firstError(q.Pairs, func(p *pb.KeyValue) error { return replica.RequireKey(rights, auth.Write, p.GetKey()) })
	case *pb.BatchRequest:
		operation := func(o *pb.BatchOperation) error { return requireBatchOperation(rights, o) }
		return cmp.Or(firstError(q.Compares, func(c *pb.Compare) error { return replica.RequireKey(rights, auth.Read, c.GetKey()) }),
			firstError(q.Then, operation), firstError(q.Otherwise, operation))
	}
	return replica.RequireRoot(rights, "an unknown request")
}

func requireBatchOperation(rights *auth.Rights, operation *pb.BatchOperation) error {
	switch o := operation.GetOperation().(type) {
	case *pb.BatchOperation_Get:
		return replica.RequireKey(rights, auth.Read, o.Get)
	case *pb.BatchOperation_Put:
		return replica.RequireKey(rights, auth.Write, o.Put.GetKey())
	case *pb.BatchOperation_Delete:
		return replica.RequireKey(rights, auth.Write, o.Delete)
	}
	return replica.RequireRoot(rights, "an unknown operation")
}

func unboundedIfEmpty(end []byte) []byte {
	if len(end) == 0 {
		return nil
	}
	return end
}

func firstError[T any](list []T, check func(T) error) error {
	for _, element := range list {
		if err := check(element); err != nil {
			return err
		}
	}
	return nil
}
