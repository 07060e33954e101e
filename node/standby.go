package node

import (
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/placement/driver"
	"github.com/kiloraft/kiloraft/replica/revision"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/storage"
)

// isStandby is lessor.Config.Standby. A record that cannot be read suspends the lessor, which then asks again.
func isStandby(e *storage.Engine) bool {
	v := e.NewView()
	value, _, _, readErr := v.Get(revision.RecordKey(), shard.MaxRevision)
	record, err := revision.DecodeRecord(value)
	return errors.Join(readErr, err, v.Close()) != nil || record.Role.Mode != role.Serving
}

// followStandby applies the standby's record. It returns the revision from which history is held, or 0.
func followStandby(cfg *Config, placement placementSettings, value string, metaLeader shard.NodeID) shard.Revision {
	record, err := standbykeeper.Decode([]byte(value))
	if err != nil {
		return shard.InitialRevision // `kiloraft standby status` reports it
	}
	cfg.MayBeStandby.Store(!standbykeeper.Serves(record))
	if value != "" {
		placement.Tune(func(t *driver.Tuning) { t.Merging.Standby = standbykeeper.Mode(record).Replays() })
	}
	if !standbykeeper.IsSettled(record) && metaLeader == cfg.Identity.Node {
		cfg.ContinueStandby()
	}
	return standbykeeper.Held(record, int64(cfg.UnixNow())*int64(time.Second))
}

// standbyGauges describes the record as it was last read. state may be nil.
func standbyGauges(state *catalog.BackupState, unixNow func() uint64) []Gauge {
	var standby, lagSeconds, promoting float64
	if state != nil {
		if r, err := standbykeeper.Decode([]byte(state.Standby)); err == nil && !standbykeeper.Serves(r) {
			standby = 1
			if lag, known := standbykeeper.Lag(&standbypb.Status{Record: r, Now: int64(unixNow()) * 1e9}); known {
				lagSeconds = lag.Round(time.Second).Seconds()
			}
			if r.Attempt != 0 || !standbykeeper.Mode(r).Replays() {
				promoting = 1
			}
		}
	}
	return []Gauge{
		{"standby", "1 while the cluster is a standby or is handing over to its standby, 0 otherwise.", standby},
		{"standby_lag_seconds",
			"Replication lag of a standby behind its source, or 0 until the initial copy is complete.", lagSeconds},
		{"standby_promoting",
			"1 during a standby promotion, while the cluster is fenced, draining, drained or promoting; 0 otherwise.",
			promoting},
	}
}
