package admin

// A restore of everything goes through the phases of catalog.RestorePhase. The restoring process does the work of "loading". The
// others are the nodes', and are in restore_phases.go.

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/kiloraft/kiloraft/api/describe/backupstatus"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// BeginRestore begins a restore in a cluster that was never used, or resumes the one with the same identity.
func (s *Service) BeginRestore(ctx context.Context, q *pb.BeginRestoreRequest) (*pb.BeginRestoreResponse, error) {
	if err := s.checkBeginRestore(q); err != nil {
		return nil, err
	}
	if err := s.requireServing(ctx); err != nil {
		return nil, err
	}
	record, err := await.Meta(ctx, s.cfg.Catalog.ReadRestore)
	if err != nil {
		return nil, err
	}
	if record.Phase == catalog.RestoreNone {
		if err := s.checkUnused(ctx); err != nil {
			return nil, err
		}
	} else if err := checkResumable(&record, q.Identity); err != nil {
		return nil, err
	}
	if q.DryRun {
		return &pb.BeginRestoreResponse{Restore: fromRestore(&record), Resumed: record.Phase.Running()}, nil
	}
	id := shard.RestoreID(max(rand.Uint64(), 1))
	record, err = s.changeRestore(ctx, func(r *catalog.RestoreRecord) error {
		if r.Phase == catalog.RestoreNone {
			*r = catalog.RestoreRecord{Phase: catalog.RestoreBeginning, Restore: shard.Restore{ID: id, Threshold: shard.Revision(q.Revision)},
				Identity: q.Identity, Description: q.Description, Began: time.Now().UnixNano()}
		}
		if err := checkResumable(r, q.Identity); err != nil {
			return err
		}
		r.Command, r.Updated = q.Command, time.Now().UnixNano()
		return nil
	})
	if err == nil {
		record, err = s.prepareLoading(ctx, record)
	}
	if err != nil {
		return nil, err
	}
	return &pb.BeginRestoreResponse{Restore: fromRestore(&record), Resumed: record.ID != id}, nil
}

func (s *Service) checkBeginRestore(q *pb.BeginRestoreRequest) error {
	switch {
	case q.Identity == "" || len(q.Identity) > catalog.TextBytesMax:
		return invalidf("identity", "has %d bytes, the limits are 1 and %d", len(q.Identity), catalog.TextBytesMax)
	case q.Revision <= uint64(shard.InitialRevision) || q.Revision >= uint64(shard.AdvanceRevisionMax-1):
		return invalidf("revision", "is %d, the limits are %d and %d", q.Revision, shard.InitialRevision+1, shard.AdvanceRevisionMax-2)
	}
	return nil
}

// checkResumable returns an InvalidError unless a record is that of a running restore with an identity.
func checkResumable(r *catalog.RestoreRecord, identity string) error {
	switch {
	case r.Phase == catalog.RestoreFinished:
		return usedError("it was restored from " + r.Description)
	case r.Identity != identity && r.Phase != catalog.RestoreRefused:
		return invalidf("restore", "is rejected: the cluster is being restored from %s; %s", r.Description, backupstatus.ResumeAdvice(r.Command))
	}
	return nil
}

// usedError refuses a cluster that is not new.
func usedError(evidence string) error {
	return invalidf("cluster", "is not empty: %s; restore into a new cluster whose nodes start with empty stores, and keep clients away until the restore completes", evidence)
}

// GetRestore returns the record of the restore that runs or has finished.
func (s *Service) GetRestore(ctx context.Context, _ *pb.GetRestoreRequest) (*pb.GetRestoreResponse, error) {
	record, err := await.Meta(ctx, s.cfg.Catalog.ReadRestore)
	return &pb.GetRestoreResponse{Restore: fromRestore(&record)}, err
}

// UpdateRestore records the progress, unless another process has recorded more.
func (s *Service) UpdateRestore(ctx context.Context, q *pb.UpdateRestoreRequest) (*pb.UpdateRestoreResponse, error) {
	p := q.Progress
	if p == nil || len(p.AcknowledgedKey) > catalog.AcknowledgedKeyBytesMax {
		return nil, invalidf("progress", "is missing, or has a key that is longer than any")
	}
	progress := catalog.RestoreProgress{StepNumber: p.StepNumber, Step: p.Step, AcknowledgedKey: p.AcknowledgedKey, BytesDone: p.BytesDone, BytesTotal: p.BytesTotal, KeysDone: p.KeysDone}
	record, err := s.changeRestore(ctx, func(r *catalog.RestoreRecord) error {
		if err := checkBegun(r, q.Id); err != nil || r.Phase != catalog.RestoreLoading {
			return err
		}
		if r.Updated = time.Now().UnixNano(); progress.Compare(&r.Progress) >= 0 {
			r.Progress = progress
		}
		return nil
	})
	return &pb.UpdateRestoreResponse{Restore: fromRestore(&record)}, err
}

// EndRestore lets the cluster serve. From its first write on, the nodes finish that also without the caller.
func (s *Service) EndRestore(ctx context.Context, q *pb.EndRestoreRequest) (*pb.EndRestoreResponse, error) {
	record, err := s.changeRestore(ctx, func(r *catalog.RestoreRecord) error {
		if r.Phase == catalog.RestoreLoading {
			r.Phase, r.Updated = catalog.RestoreEnding, time.Now().UnixNano()
		}
		return checkBegun(r, q.Id)
	})
	if err == nil {
		_, err = s.settleRestore(ctx, record)
	}
	return &pb.EndRestoreResponse{}, err
}

// recordReplacement makes a restore by puts the cluster's finished restore.
func (s *Service) recordReplacement(ctx context.Context, p *pb.PrefixRestore) error {
	now := time.Now().UnixNano()
	_, err := s.changeRestore(ctx, func(r *catalog.RestoreRecord) error {
		if r.Phase.Running() {
			return invalidf("restore", "is rejected: the cluster is being restored from %s", r.Description)
		}
		*r = catalog.RestoreRecord{Phase: catalog.RestoreFinished, Identity: p.Identity, Description: p.Description,
			Began: now, Updated: now}
		return nil
	})
	return err
}

// checkBegun returns an InvalidError unless BeginRestore may have returned an ID.
func checkBegun(r *catalog.RestoreRecord, id uint64) error {
	if r.ID != shard.RestoreID(id) || r.Phase < catalog.RestoreLoading {
		return invalidf("restore", "has not begun in this cluster")
	}
	return nil
}

// requireLoading returns an InvalidError unless the restore with an ID still takes data.
func (s *Service) requireLoading(ctx context.Context, id uint64) error {
	record, err := await.Meta(ctx, s.cfg.Catalog.ReadRestore)
	if err == nil {
		err = checkBegun(&record, id)
	}
	if err == nil && record.Phase != catalog.RestoreLoading {
		return invalidf("restore", "has ended, and accepts no more data")
	}
	return err
}

func (s *Service) changeRestore(ctx context.Context, edit func(*catalog.RestoreRecord) error) (catalog.RestoreRecord, error) {
	return await.MetaWrite(ctx, func(done func(catalog.RestoreRecord, error)) { s.cfg.Catalog.ChangeRestore(edit, done) })
}

// fromRestore returns nil if there is no restore.
func fromRestore(r *catalog.RestoreRecord) *pb.Restore {
	if r.Phase == catalog.RestoreNone {
		return nil
	}
	p := &r.Progress
	return &pb.Restore{
		Id: uint64(r.ID), Identity: r.Identity, Description: r.Description, Command: r.Command, Revision: uint64(r.Threshold), Phase: r.Phase.String(),
		Progress:       &pb.RestoreProgress{StepNumber: p.StepNumber, Step: p.Step, AcknowledgedKey: p.AcknowledgedKey, BytesDone: p.BytesDone, BytesTotal: p.BytesTotal, KeysDone: p.KeysDone},
		BeganUnixNanos: r.Began, UpdatedUnixNanos: r.Updated,
	}
}
