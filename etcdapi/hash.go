package etcdapi

import (
	"context"
	"hash/crc32"
	"iter"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// HashKV hashes the keys as they are at a revision, without their history. So a compaction does not change the hash.
// A node serves one call at a time, and others wait.
func (s *maintenanceService) HashKV(ctx context.Context, q *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	if err := s.hashing.lock(ctx); err != nil {
		return nil, err
	}
	defer s.hashing.unlock()
	var response *pb.HashKVResponse
	alone, err := s.askCluster(ctx, func(ctx context.Context) error {
		revisions, err := s.client.Revisions(ctx)
		if err == nil {
			response, err = s.hashKeys(ctx, q, revisions, s.clusterKeys)
		}
		return err
	})
	if !alone {
		return response, err
	}
	local, err := s.openLocalState()
	if err != nil {
		return nil, shard.ErrUnavailable // so that the client asks another node
	}
	defer local.Close()
	return s.hashKeys(ctx, q, local.revisions, local.keys)
}

func (s *maintenanceService) clusterKeys(ctx context.Context, at client.Revision) iter.Seq2[client.KeyValue, error] {
	return s.client.Scan(ctx, client.ScanOptions{Revision: at})
}

func (s *maintenanceService) hashKeys(ctx context.Context, q *pb.HashKVRequest, revisions client.Revisions,
	keys func(context.Context, client.Revision) iter.Seq2[client.KeyValue, error]) (*pb.HashKVResponse, error) {
	revision, err := revisionToRead(q.Revision, revisions)
	if err != nil {
		return nil, err
	}
	hash := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	var head []byte
	for kv, err := range keys(ctx, revision) {
		if err != nil {
			return nil, err
		}
		head = codec.AppendUvarints(head[:0], uint64(len(kv.Key)), uint64(len(kv.Value)), uint64(kv.Revision), uint64(kv.CreateRevision), kv.Version, uint64(kv.Lease))
		hash.Write(head)
		hash.Write(kv.Key)
		hash.Write(kv.Value)
	}
	return &pb.HashKVResponse{Header: s.header(revisions.Newest), Hash: hash.Sum32(), HashRevision: int64(revision), CompactRevision: int64(revisions.Compacted)}, nil
}
