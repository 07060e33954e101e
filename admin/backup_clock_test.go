package admin

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/api/describe/backupstatus"
	"github.com/kiloraft/kiloraft/meta/catalog"
)

// The backup has died while all clocks were ahead.
func TestAlarmOutlastsAClockThatIsSetBack(t *testing.T) {
	now := time.Now()
	ahead := now.Add(2 * time.Hour).UnixNano()
	backup := &catalog.Backup{BackupReport: catalog.BackupReport{Restorable: 5, RestorableAt: ahead}, Updated: ahead, Advanced: ahead}
	if status := backupStatus(backup, new(catalog.RestoreRecord), nil, now); backupstatus.Alarm(status) == nil {
		t.Errorf("no alarm: %v", status)
	}
}
