package offline

// A shard is not recovered from a replica in which a restore has not ended. The replica may lack rows that were acknowledged, and the
// restore would resume behind them. If the cluster has finished the restore meanwhile, nobody would end it in this shard.

import (
	"fmt"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// staysRestoring reports whether a replica is restoring once it has applied its whole log.
func staysRestoring(log *storage.Log, state *storage.ReplicaState) (restoring bool, err error) {
	restoring = state.Restoring()
	mayBegin := state.Restore.ID == 0 && state.LastRevision <= shard.InitialRevision
	if !restoring && !mayBegin {
		return false, nil
	}
	err = raftgroup.WalkLog(log, state.Applied, func(_ uint64, op []byte) error {
		var h machine.Header
		var c shard.Command
		if err := machine.DecodeOperation(op, &h, &c); err != nil || h.EpochVersion != state.Descriptor.Epoch.Version {
			return err
		}
		switch c.Kind {
		case shard.KindBeginRestore:
			restoring = restoring || mayBegin
		case shard.KindEndRestore:
			restoring, mayBegin = false, false
		}
		return nil
	}, func(uint64, []byte) error { return nil })
	return restoring, err
}

func restoringRefusal(id shard.ID) error {
	return fmt.Errorf("shard %d cannot be recovered from this store: a restore or an import has not ended in its replica, which may lack keys; "+
		"recover it from a store where that has ended, or restore into a new cluster", id)
}
