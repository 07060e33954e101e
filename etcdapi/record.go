package etcdapi

// This file has what etcd's services add to the record of a call (package calls).

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/calls"
)

// keysOf is rpc.Config.KeysOf.
func keysOf(request proto.Message) (q calls.Request) {
	walk(request, auth.Then, q.Add)
	if watch, ok := request.(*pb.WatchRequest); ok {
		q.Key, q.End = watch.GetCreateRequest().GetKey(), watch.GetCreateRequest().GetRangeEnd()
	}
	return q
}

// askRevisions asks the meta shard for the cluster's revisions.
func (s *Server) askRevisions(ctx context.Context) (client.Revisions, error) {
	defer rpc.RecordOf(ctx).Waited(calls.Revision, calls.Now())
	revisions, err := s.client.Revisions(ctx)
	s.noteCompacted(revisions.Compacted)
	return revisions, err
}
