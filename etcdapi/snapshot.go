package etcdapi

// A snapshot is made in two steps. All keys are read into a temporary file (snapshot_read.go). Then the database is laid out from that
// file while it is sent. Nothing can be sent earlier, because a database begins with its size.
//
// Invariants: a node serves one snapshot at a time, and others wait. A snapshot is given up before its files make the disk count as full.

import (
	"context"
	"crypto/sha256"
	"errors"
	"hash"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/audit"
)

const (
	snapshotChunkBytes = 256 << 10
	// snapshotSendTimeout is how long a client may take for one chunk. Other snapshots wait meanwhile.
	snapshotSendTimeout = time.Minute
	// snapshotKeyBytes is about what a key takes in a snapshot besides itself and its value.
	snapshotKeyBytes = 48
	// sizeTimeout is how long a snapshot waits for the estimate of its size.
	sizeTimeout = 5 * time.Second
)

var errSnapshotNotRead = status.Error(codes.DeadlineExceeded, "kiloraft: the client has stopped reading its snapshot")

func errSnapshotNoSpace(bytes uint64) error {
	return status.Errorf(codes.ResourceExhausted, "kiloraft: this node's disk has no room for a snapshot of about %s; "+
		"free some space, ask another node, or use `kiloraft backup run --once`", words.Size(bytes))
}

// Snapshot sends a file that etcd restores: the newest value of each key, the leases, and the users and roles.
func (s *maintenanceService) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) (err error) {
	ctx := stream.Context()
	defer func() { recordCall(ctx, audit.Change, nil, err) }()
	if err := s.snapshotting.lock(ctx); err != nil {
		return err
	}
	defer s.snapshotting.unlock()
	progress := startSnapshotProgress(s.cfg.Log)
	defer func() { progress.end(err) }()
	reader := &snapshotReader{client: s.client, policy: s.cfg.Policy, retention: s.cfg.Member.Retention, progress: progress}
	defer reader.close()
	alone, err := s.askCluster(ctx, func(ctx context.Context) error { return s.readCluster(ctx, reader) })
	if alone {
		reader.close()
		err = s.readAlone(ctx, reader)
	}
	if err != nil {
		return err
	}
	size, err := reader.writer.Finish(ctx, int64(reader.revision))
	if err != nil {
		return err
	}
	progress.begin("sending", uint64(size))
	return sendSnapshot(stream, s.header(reader.revision), reader.writer, uint64(size), progress)
}

func (s *maintenanceService) readCluster(ctx context.Context, r *snapshotReader) (err error) {
	estimate := s.estimateSnapshot(ctx)
	if r.writer, err = s.newSnapshotWriter(estimate); err != nil {
		return err
	}
	r.progress.begin("reading", estimate)
	return r.read(ctx)
}

// readAlone takes the users from the node's copy, which a change updates before it returns.
func (s *maintenanceService) readAlone(ctx context.Context, r *snapshotReader) error {
	local, err := s.openLocalState()
	if err != nil {
		return err
	}
	defer local.Close()
	if r.writer, err = s.newSnapshotWriter(0); err != nil {
		return err
	}
	view, known := s.cfg.Authenticator.LastView()
	if !known {
		return errCannotAnswerAlone(errors.New("it has never read the users"))
	}
	r.writer.SetAuth(toSnapshotAuth(view.Policy()))
	s.cfg.Log.Warn("etcd snapshot: cannot reach a quorum; reading local replicas, which may lack the latest writes",
		"revision", local.revisions.Newest)
	return r.readLocal(ctx, local)
}

// estimateSnapshot returns about the size of a snapshot, or 0 if the shards do not tell in time.
func (s *maintenanceService) estimateSnapshot(ctx context.Context) uint64 {
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	keys, bytes, err := s.cfg.Member.ClusterSize(ctx)
	if err != nil {
		return 0
	}
	// The estimates of the shards lag behind deletes, and may take overwrites for new keys. The count does neither.
	if count, err := s.client.Count(ctx, nil, nil, 0); err == nil && keys > 0 {
		keys, bytes = uint64(count), uint64(float64(bytes)*float64(count)/float64(keys))
	}
	return bytes + keys*snapshotKeyBytes
}

// newSnapshotWriter fails at once if the disk has no room for the estimate. The writer fails when it has none for what is really there.
func (s *maintenanceService) newSnapshotWriter(estimate uint64) (*etcdsnapshot.Writer, error) {
	if !s.cfg.Member.CanSpareDisk(estimate) {
		return nil, errSnapshotNoSpace(estimate)
	}
	var taken uint64
	return etcdsnapshot.NewWriter(s.cfg.Member.StoreDir(), func(bytes int) error {
		if taken += uint64(bytes); !s.cfg.Member.CanSpareDisk(uint64(bytes)) {
			return errSnapshotNoSpace(max(estimate, taken))
		}
		return nil
	})
}

// sendSnapshot sends a database in chunks, and then its checksum.
func sendSnapshot(stream pb.Maintenance_SnapshotServer, header *pb.ResponseHeader, w *etcdsnapshot.Writer, size uint64, progress *snapshotProgress) error {
	stalled := time.AfterFunc(snapshotSendTimeout, func() { rpc.CallOf(stream.Context()).Cancel(errSnapshotNotRead) })
	defer stalled.Stop()
	chunks := &chunkWriter{left: size, sum: sha256.New(), send: func(chunk []byte, left uint64) error {
		defer stalled.Reset(snapshotSendTimeout)
		progress.add(len(chunk))
		return stream.Send(&pb.SnapshotResponse{Header: header, RemainingBytes: left, Blob: chunk})
	}}
	if err := w.WriteDatabase(stream.Context(), chunks); err != nil {
		return err
	}
	return stream.Send(&pb.SnapshotResponse{Header: header, Blob: chunks.sum.Sum(nil)})
}

// chunkWriter cuts a known number of bytes into chunks, and hashes them.
type chunkWriter struct {
	left  uint64 // with those of chunk
	sum   hash.Hash
	send  func(chunk []byte, left uint64) error // owns chunk
	chunk []byte
}

func (w *chunkWriter) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		if w.chunk == nil {
			w.chunk = make([]byte, 0, snapshotChunkBytes)
		}
		n := min(len(rest), snapshotChunkBytes-len(w.chunk))
		w.chunk, rest = append(w.chunk, rest[:n]...), rest[n:]
		if uint64(len(w.chunk)) < min(w.left, snapshotChunkBytes) {
			break
		}
		w.sum.Write(w.chunk)
		w.left -= uint64(len(w.chunk))
		if err := w.send(w.chunk, w.left); err != nil {
			return 0, err
		}
		w.chunk = nil
	}
	return len(b), nil
}
