package node

import (
	"cmp"
	"errors"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// followBackup applies the records of the backup and the restore, which the node reads with the settings. It runs before these
// are applied, so a node that has just started knows the backup's position before it collects anything.
func (n *Node) followBackup(state catalog.BackupState) {
	if state.Err != nil {
		if before := n.backup.Swap(&state); before == nil || before.Err == nil {
			n.log.Error("invalid record; this node holds back garbage collection for all of backup.hold", "err", state.Err)
		}
		n.store.SetBackupPosition(shard.InitialRevision)
		return
	}
	n.backup.Store(&state)
	var position shard.Revision
	if state.Backup != nil {
		position = state.Backup.Position
	}
	leader, _ := n.MetaLeader()
	held := followStandby(&n.cfg, n.driver, state.Standby, leader)
	n.store.SetBackupPosition(min(cmp.Or(position, held), cmp.Or(held, position)))
	if state.Restore.Phase.Transient() && leader == n.cfg.Identity.Node {
		n.cfg.ContinueRestore()
	}
}

// appliedRestorePhase is lessor.Config.Restore.
func (n *Node) appliedRestorePhase() catalog.RestorePhase {
	v := n.cfg.Engine.NewView()
	value, _, _, readErr := v.Get(catalog.RestoreKey(), shard.MaxRevision)
	record, err := catalog.DecodeRestoreRecord(value)
	if err = errors.Join(readErr, err, v.Close()); err != nil {
		n.log.Error("record of the restore not read; leases are served", "err", err)
	}
	return record.Phase
}

// backupGauges are the same on all nodes that reach the meta shard. One that does not keeps its last values, which age.
func (n *Node) backupGauges() []Gauge {
	var configured, restorableAt, restorable, restoring float64
	if state := n.backup.Load(); state != nil {
		if state.Restore.Phase.Running() {
			restoring = 1
		}
		if b := state.Backup; b != nil {
			configured = 1
			if at, ok := b.RestorableTime(); ok {
				restorableAt, restorable = float64(at.UnixMilli())/1000, float64(b.Restorable)
			}
		}
	}
	return []Gauge{
		{"backup_configured",
			"1 from the first `kiloraft backup run` until `kiloraft backup stop`, even if the backup process is " +
				"not running; 0 otherwise.", configured},
		{"backup_restorable_timestamp_seconds",
			"Latest Unix time to which the continuous backup can restore the cluster, or 0 if nothing is restorable.",
			restorableAt},
		{"backup_restorable_revision",
			"Latest revision that the continuous backup can restore, or 0 if nothing is restorable.", restorable},
		{"backup_hold_seconds",
			"Time beyond the retention period for which old versions are kept for a lagging backup. Equals " +
				"backup.hold, or less while a disk is under pressure.", n.store.BackupHold().Seconds()},
		{"restoring",
			"1 while a full restore or an import is incomplete, 0 otherwise. The cluster serves no keys during " +
				"that time.", restoring},
	}
}
