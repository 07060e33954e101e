package doctor

import "github.com/kiloraft/kiloraft/api/describe/backupstatus"

// checkBackup finds a continuous backup that is too old, and notes one whose first copy is not complete. A cluster without
// a backup has no finding: it may be saved in another way, or not be worth it.
func checkBackup(s *clusterState) []Finding {
	b := s.now.GetBackup()
	if alarm := backupstatus.Alarm(b); alarm != nil {
		return []Finding{newBackupFinding(Warning, "backup", alarm)}
	}
	if b.GetBackup() != nil && b.GetBackup().GetRestorableUnixNanos() == 0 {
		return []Finding{{Severity: Note, About: "backup", What: backupstatus.Summary(b), Doing: "the backup can be restored once its first full copy completes"}}
	}
	return nil
}

// checkStandby notes that the cluster is a standby, and finds one that is behind or whose promotion has not ended.
func checkStandby(s *clusterState) []Finding {
	standby := s.now.GetStandby()
	if standby == nil {
		return nil
	}
	if alarm := backupstatus.StandbyAlarm(standby); alarm != nil {
		return []Finding{newBackupFinding(Warning, "standby", alarm)}
	}
	return []Finding{{Severity: Note, About: "standby", What: backupstatus.StandbySummary(standby)}}
}

// checkRestores finds restores that have not finished. A cluster that waits for a silent process serves nothing for good.
func checkRestores(s *clusterState) (found []Finding) {
	b := s.now.GetBackup()
	if c := backupstatus.Restore(b); c != nil {
		severity := Warning
		if c.Todo != "" {
			severity = Critical
		}
		found = append(found, newBackupFinding(severity, "restore", c))
	}
	for _, p := range b.GetPrefixRestores() {
		found = append(found, newBackupFinding(Warning, "restore", backupstatus.PrefixRestore(b, p)))
	}
	return found
}

func newBackupFinding(severity Severity, about string, c *backupstatus.Condition) Finding {
	return Finding{Severity: severity, About: about, What: c.What, Doing: c.Doing, Todo: c.Todo}
}
