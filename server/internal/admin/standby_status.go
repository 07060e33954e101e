package admin

import (
	"context"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/describe/backupstatus"
	"github.com/kiloraft/kiloraft/internal/standby/keeper"
	"github.com/kiloraft/kiloraft/internal/standby/standbypb"
)

// addStandby adds the standby to a status, if the meta shard answers in time.
func (s *Service) addStandby(ctx context.Context, status *pb.StatusResponse) {
	if !s.cfg.MayBeStandby() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	r, err := keeper.Read(commander{ctx, s})
	if err != nil || keeper.Serves(r) {
		return
	}
	status.Standby = keeper.Describe(&standbypb.Status{Record: r, Now: time.Now().UnixNano()})
	if alarm := backupstatus.StandbyAlarm(status.Standby); alarm != nil {
		status.Healthy, status.Problems = false, append(status.Problems, alarm.String())
	}
}

// requireServing returns an InvalidError on a standby, and on a cluster that hands over to one.
func (s *Service) requireServing(ctx context.Context) error {
	r, err := keeper.Read(commander{ctx, s})
	if err != nil || keeper.Serves(r) {
		return err
	}
	return invalidf("the cluster", "is a standby, or is handing over to one; use the active cluster, "+
		"or run `kiloraft standby promote` first")
}
