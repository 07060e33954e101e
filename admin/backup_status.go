package admin

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/api/describe/backupstatus"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
)

// addBackup adds the backup and the restores to a status, if the meta shard answers in time.
func (s *Service) addBackup(ctx context.Context, v *clusterView, status *pb.StatusResponse) {
	var backup catalog.BackupRecord
	var restore catalog.RestoreRecord
	var prefixes []catalog.PrefixRestore
	var errs [3]error
	var reads sync.WaitGroup
	reads.Go(func() { backup, errs[0] = awaitFor(ctx, catalogTimeout, s.cfg.Catalog.ReadBackup) })
	reads.Go(func() { restore, errs[1] = awaitFor(ctx, catalogTimeout, s.cfg.Catalog.ReadRestore) })
	reads.Go(func() { prefixes, errs[2] = awaitFor(ctx, catalogTimeout, s.cfg.Catalog.ListPrefixRestores) })
	if reads.Wait(); errs == [3]error{} {
		b := backupStatus(backup.Backup, &restore, prefixes, time.Now())
		b.RestoreLost = restore.ID == 0 && slices.ContainsFunc(v.shards(), (*pb.ShardInfo).GetRestoring)
		setBackup(status, b)
	}
}

func backupStatus(backup *catalog.Backup, restore *catalog.RestoreRecord, prefixes []catalog.PrefixRestore, now time.Time) *pb.BackupStatus {
	b := &pb.BackupStatus{Backup: fromBackup(backup), PrefixRestores: fromPrefixRestores(prefixes), NowUnixNanos: now.UnixNano()}
	if backup != nil {
		at, restorable := backup.RestorableTime()
		if !restorable {
			at = time.Unix(0, backup.Advanced)
		}
		b.AgeSeconds = now.Sub(at).Abs().Seconds() // a clock that was set back must not silence the alarm
	}
	if restore.Phase.Running() {
		b.Restore = fromRestore(restore)
		b.Restore.Id, b.Restore.Progress.AcknowledgedKey = 0, nil // clients may call Status
	}
	return b
}

// setBackup lets an old backup and a restore of everything count against a cluster's health. A node's probes ask neither.
func setBackup(status *pb.StatusResponse, b *pb.BackupStatus) {
	status.Backup = b
	for _, c := range []*backupstatus.Condition{backupstatus.Restore(b), backupstatus.Alarm(b)} {
		if c != nil {
			status.Healthy, status.Problems = false, append(status.Problems, c.String())
		}
	}
	for _, p := range b.PrefixRestores {
		status.Problems = append(status.Problems, backupstatus.PrefixRestore(b, p).String())
	}
}
