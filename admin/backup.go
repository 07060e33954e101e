package admin

import (
	"bytes"
	"context"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// GetBackup returns the record of the continuous backup.
func (s *Service) GetBackup(ctx context.Context, _ *pb.GetBackupRequest) (*pb.GetBackupResponse, error) {
	record, err := await.Meta(ctx, s.cfg.Catalog.ReadBackup)
	if err != nil {
		return nil, err
	}
	return &pb.GetBackupResponse{Backup: fromBackup(record.Backup), Version: fromBackupVersion(record.Version)}, nil
}

// UpdateBackup replaces the record, if it has the expected version.
func (s *Service) UpdateBackup(ctx context.Context, q *pb.UpdateBackupRequest) (*pb.UpdateBackupResponse, error) {
	if q.Backup == nil || q.Backup.RestorableUnixNanos < 0 {
		return nil, invalidf("backup", "is missing, or restorable up to a time before 1970")
	}
	expected := catalog.BackupVersion{Counter: q.Expected.GetCounter(), Nonce: q.Expected.GetNonce()}
	report := toBackupReport(q.Backup)
	report.Unencrypted = q.Backup.Unencrypted && s.cfg.Node.ClusterVersions().Active >= clusterversion.V16
	return await.MetaWrite(ctx, func(done func(*pb.UpdateBackupResponse, error)) {
		s.cfg.Catalog.UpdateBackup(expected, report, time.Now(), func(record catalog.BackupRecord, updated bool, err error) {
			done(&pb.UpdateBackupResponse{Updated: updated, Backup: fromBackup(record.Backup), Version: fromBackupVersion(record.Version)}, err)
		})
	})
}

// StopBackup removes the backup from the record. It writes nothing in a cluster without one.
func (s *Service) StopBackup(ctx context.Context, _ *pb.StopBackupRequest) (*pb.StopBackupResponse, error) {
	stopped, err := await.MetaWrite(ctx, s.cfg.Catalog.StopBackup)
	if err != nil {
		return nil, err
	}
	return &pb.StopBackupResponse{Stopped: fromBackup(stopped)}, nil
}

// PutPrefixRestore records the restore of a prefix.
func (s *Service) PutPrefixRestore(ctx context.Context, q *pb.PutPrefixRestoreRequest) (*pb.PutPrefixRestoreResponse, error) {
	if err := s.requireServing(ctx); err != nil {
		return nil, err
	}
	p := q.Restore
	if p == nil {
		return nil, invalidf("restore", "is missing")
	}
	_, err := await.MetaWrite(ctx, func(done func([]catalog.PrefixRestore, error)) {
		s.cfg.Catalog.PutPrefixRestore(catalog.PrefixRestore{Target: p.Target, Identity: p.Identity, Description: p.Description, Command: p.Command, KeysDone: p.KeysDone}, time.Now(), done)
	})
	return &pb.PutPrefixRestoreResponse{}, err
}

// ListPrefixRestores returns the restores of prefixes that have not finished.
func (s *Service) ListPrefixRestores(ctx context.Context, _ *pb.ListPrefixRestoresRequest) (*pb.ListPrefixRestoresResponse, error) {
	all, err := await.Meta(ctx, s.cfg.Catalog.ListPrefixRestores)
	return &pb.ListPrefixRestoresResponse{Restores: fromPrefixRestores(all)}, err
}

// RemovePrefixRestore removes the record of one restore of a prefix, or of all.
func (s *Service) RemovePrefixRestore(ctx context.Context, q *pb.RemovePrefixRestoreRequest) (*pb.RemovePrefixRestoreResponse, error) {
	if q.Replaced != nil {
		if err := s.recordReplacement(ctx, q.Replaced); err != nil {
			return nil, err
		}
	}
	removed, err := await.MetaWrite(ctx, func(done func([]catalog.PrefixRestore, error)) {
		s.cfg.Catalog.RemovePrefixRestores(func(target []byte) bool { return q.All || bytes.Equal(target, q.Target) }, done)
	})
	return &pb.RemovePrefixRestoreResponse{Removed: fromPrefixRestores(removed)}, err
}

func toBackupReport(b *pb.Backup) catalog.BackupReport {
	return catalog.BackupReport{
		Owner: b.Owner, Location: b.Location, Chain: b.Chain, Position: shard.Revision(b.Position),
		Restorable: shard.Revision(b.RestorableRevision), RestorableAt: b.RestorableUnixNanos, Trouble: b.Trouble,
		Copying: b.Copy != nil, CopiedBytes: b.Copy.GetBytesDone(), TotalBytes: b.Copy.GetBytesTotal(),
		TroubleIsBreak: b.TroubleIsBreak,
	}
}

// fromBackup returns nil for nil.
func fromBackup(b *catalog.Backup) *pb.Backup {
	if b == nil {
		return nil
	}
	m := &pb.Backup{
		Owner: b.Owner, Location: b.Location, Chain: b.Chain, Position: uint64(b.Position),
		RestorableRevision: uint64(b.Restorable), RestorableUnixNanos: b.RestorableAt, Trouble: b.Trouble,
		BeganUnixNanos: b.Began, UpdatedUnixNanos: b.Updated, AdvancedUnixNanos: b.Advanced, TroubleIsBreak: b.TroubleIsBreak,
		Unencrypted: b.Unencrypted,
	}
	if b.Copying {
		m.Copy = &pb.FullCopy{BytesDone: b.CopiedBytes, BytesTotal: b.TotalBytes}
	}
	return m
}

func fromBackupVersion(v catalog.BackupVersion) *pb.BackupVersion {
	return &pb.BackupVersion{Counter: v.Counter, Nonce: v.Nonce}
}

func fromPrefixRestores(all []catalog.PrefixRestore) (messages []*pb.PrefixRestore) {
	for _, p := range all {
		messages = append(messages, &pb.PrefixRestore{
			Target: p.Target, Identity: p.Identity, Description: p.Description, Command: p.Command, KeysDone: p.KeysDone,
			BeganUnixNanos: p.Began, UpdatedUnixNanos: p.Updated,
		})
	}
	return messages
}
