package admin

import (
	"context"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// inspectedVersionsMax bounds the versions of a key in an answer.
const inspectedVersionsMax = 1000

// InspectKey returns the versions of a key in this node's own replica.
func (s *Service) InspectKey(_ context.Context, q *pb.InspectKeyRequest) (*pb.InspectKeyResponse, error) {
	seen, err := s.cfg.Store.InspectKey(shard.UserKey(q.Key))
	if err != nil {
		return nil, err
	}
	r := &pb.InspectKeyResponse{
		Node: uint64(s.cfg.Identity.Node), Shard: uint64(seen.Shard), Replica: uint64(seen.Replica), Leading: seen.Leading,
		GcThreshold: uint64(seen.GCThreshold), LastRevision: uint64(seen.LastRevision), Applied: seen.Applied,
		More: len(seen.Versions) > inspectedVersionsMax,
	}
	for _, v := range seen.Versions[:min(len(seen.Versions), inspectedVersionsMax)] {
		r.Versions = append(r.Versions, &pb.KeyVersion{
			Revision: uint64(v.Revision), Tombstone: v.Header.Tombstone, Marker: v.Header.Marker, Bytes: uint64(v.Bytes),
			Session: uint64(v.Header.Op.Session), Sequence: v.Header.Op.Sequence,
			CreateRevision: uint64(v.Header.CreateRevision), Version: v.Header.Version, Lease: uint64(v.Header.Lease),
		})
	}
	for _, p := range seen.Parts {
		info := api.FromPart(p.Part, p.Age)
		info.MayWrite = p.MayWrite(shard.UserKey(q.Key))
		r.Parts = append(r.Parts, info)
	}
	for _, d := range seen.Decisions {
		r.Decisions = append(r.Decisions, &pb.KeyDecision{Attempt: d.Attempt.String(), Revision: uint64(d.Revision), Held: d.Held, Parts: d.Parts})
	}
	return r, nil
}

// CheckShard starts a consistency check of a shard that this node leads.
func (s *Service) CheckShard(ctx context.Context, q *pb.CheckShardRequest) (*pb.CheckShardResponse, error) {
	index, err := await.Result(ctx, func(done func(uint64, error)) { s.cfg.Store.CheckConsistency(shard.ID(q.Shard), done) })
	if err != nil {
		return nil, err
	}
	return &pb.CheckShardResponse{Index: index}, nil
}
