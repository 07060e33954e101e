package node

import (
	"errors"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/standby/keeper"
	"github.com/kiloraft/kiloraft/internal/standby/role"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/revision"
	"github.com/kiloraft/kiloraft/storage"
)

// isStandby is lessor.Config.Standby. A record that cannot be read suspends the lessor, which then asks again.
func isStandby(e *storage.Engine) bool {
	if e.Gate().State().Minimum < clusterversion.V9 {
		return false
	}
	v := e.NewView()
	value, _, _, readErr := v.Get(revision.RecordKey(), shard.MaxRevision)
	record, err := revision.DecodeRecord(value)
	return errors.Join(readErr, err, v.Close()) != nil || record.Role.Mode != role.Serving
}

// followStandby applies the standby's record. It returns the revision from which history is held, or 0.
func followStandby(cfg *Config, value string, metaLeader shard.NodeID) shard.Revision {
	record, err := keeper.Decode([]byte(value))
	if err != nil {
		return shard.InitialRevision // `kiloraft standby status` reports it
	}
	if cfg.MayBeStandby != nil {
		cfg.MayBeStandby.Store(!keeper.Serves(record))
	}
	if !keeper.IsSettled(record) && metaLeader == cfg.Identity.Node && cfg.ContinueStandby != nil {
		cfg.ContinueStandby()
	}
	return keeper.Held(record)
}
