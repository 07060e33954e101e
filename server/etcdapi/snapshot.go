package etcdapi

// Snapshot and HashKV read all keys of the cluster at one revision.
//
// Invariants: a node serves one of each at a time, and others wait. A snapshot is given up before its files make the disk count as full.

import (
	"context"
	"crypto/sha256"
	"hash/crc32"
	"io"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/internal/etcdsnapshot"
	"github.com/kiloraft/kiloraft/server/internal/audit"
	"github.com/kiloraft/kiloraft/server/internal/await"
)

const (
	snapshotChunkBytes = 256 << 10
	// snapshotSendTimeout is how long a client may take for one chunk. Other snapshots wait meanwhile.
	snapshotSendTimeout = time.Minute
)

var (
	errSnapshotNoSpace = status.Error(codes.ResourceExhausted, "kiloraft: this node's disk has no room for a snapshot, which needs up to three times the size of all keys and values; free some space, or ask another node")
	errSnapshotNotRead = status.Error(codes.DeadlineExceeded, "kiloraft: the client has stopped reading its snapshot")
)

// HashKV hashes the keys as they are at a revision, without their history. So a compaction does not change the hash.
func (s *maintenanceService) HashKV(ctx context.Context, q *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	if err := s.hashing.lock(ctx); err != nil {
		return nil, err
	}
	defer s.hashing.unlock()
	revisions, err := s.client.Revisions(ctx)
	if err != nil {
		return nil, err
	}
	revision, err := revisionToRead(q.Revision, revisions)
	if err != nil {
		return nil, err
	}
	hash := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	var head []byte
	for kv, err := range s.client.Scan(ctx, client.ScanOptions{Revision: revision}) {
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

// Snapshot sends a file that etcd restores: the newest value of each key, the leases, and the users and roles.
func (s *maintenanceService) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) (err error) {
	ctx := stream.Context()
	defer func() { recordCall(ctx, audit.Change, nil, err) }()
	if err := s.snapshotting.lock(ctx); err != nil {
		return err
	}
	defer s.snapshotting.unlock()
	w, err := etcdsnapshot.NewWriter(s.cfg.Member.StoreDir(), func(bytes int) error {
		if !s.cfg.Member.CanSpareDisk(uint64(bytes)) {
			return errSnapshotNoSpace
		}
		return nil
	})
	if err != nil {
		return err
	}
	defer w.Close()
	revision, err := s.fillSnapshot(ctx, w)
	if err != nil {
		return err
	}
	database, err := w.Finish(ctx, int64(revision))
	if err != nil {
		return err
	}
	return sendSnapshot(stream, s.header(revision), database)
}

// fillSnapshot lists the leases after it has chosen the revision. So a lease that a key names is listed, unless it has ended.
func (s *maintenanceService) fillSnapshot(ctx context.Context, w *etcdsnapshot.Writer) (client.Revision, error) {
	revision, err := s.client.Revision(ctx)
	if err != nil {
		return 0, err
	}
	view, err := await.Result(ctx, s.cfg.Policy.Read)
	if err != nil {
		return 0, err
	}
	w.SetAuth(toSnapshotAuth(view.Policy()))
	for l, err := range s.client.Leases(ctx) {
		if err == nil && !l.Ending {
			err = w.AddLease(int64(l.ID), int64((l.TTL+time.Second-1)/time.Second))
		}
		if err != nil {
			return 0, err
		}
	}
	for kv, err := range s.client.Scan(ctx, client.ScanOptions{Revision: revision}) {
		if err == nil {
			err = w.AddKey(toKeyValue(kv))
		}
		if err != nil {
			return 0, err
		}
	}
	return revision, nil
}

// toSnapshotAuth leaves out the token key, with which a reader of the file could act as any user of the running cluster.
func toSnapshotAuth(p *auth.Policy) etcdsnapshot.Auth {
	a := etcdsnapshot.Auth{Enabled: p.Enabled, Revision: p.Revision + 1} // etcd counts from 1
	for _, u := range p.Users {
		a.Users = append(a.Users, &authpb.User{Name: []byte(u.Name), Password: u.PasswordHash, Roles: u.Roles, Options: &authpb.UserAddOptions{NoPassword: u.NoPassword}})
	}
	for _, r := range p.Roles {
		role := &authpb.Role{Name: []byte(r.Name)}
		for _, permission := range r.Permissions {
			role.KeyPermission = append(role.KeyPermission, permission.Proto())
		}
		a.Roles = append(a.Roles, role)
	}
	return a
}

// sendSnapshot sends a database in chunks, and then its checksum.
func sendSnapshot(stream pb.Maintenance_SnapshotServer, header *pb.ResponseHeader, database *io.SectionReader) error {
	stalled := time.AfterFunc(snapshotSendTimeout, func() { stream.Context().Value(callKey{}).(*call).cancel(errSnapshotNotRead) })
	defer stalled.Stop()
	sum := sha256.New()
	for left := database.Size(); left > 0; stalled.Reset(snapshotSendTimeout) {
		chunk := make([]byte, min(left, snapshotChunkBytes))
		if _, err := io.ReadFull(database, chunk); err != nil {
			return err
		}
		sum.Write(chunk)
		left -= int64(len(chunk))
		if err := stream.Send(&pb.SnapshotResponse{Header: header, RemainingBytes: uint64(left), Blob: chunk}); err != nil {
			return err
		}
	}
	return stream.Send(&pb.SnapshotResponse{Header: header, Blob: sum.Sum(nil)})
}
