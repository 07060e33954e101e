package admin

import (
	"context"
	"time"

	"github.com/kiloraft/kiloraft/api/describe/backupstatus"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
)

// addStandby adds the standby to a status, if the meta shard answers in time.
func (s *Service) addStandby(ctx context.Context, status *pb.StatusResponse) {
	if !s.cfg.MayBeStandby() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	r, err := standbykeeper.Read(commander{ctx, s})
	if err != nil || standbykeeper.Serves(r) {
		return
	}
	status.Standby = standbykeeper.Describe(&standbypb.Status{Record: r, Now: time.Now().UnixNano()})
	if alarm := backupstatus.StandbyAlarm(status.Standby); alarm != nil {
		status.Healthy, status.Problems = false, append(status.Problems, alarm.String())
	}
}

// requireServing returns an InvalidError on a standby, and on a cluster that hands over to one.
func (s *Service) requireServing(ctx context.Context) error {
	r, err := standbykeeper.Read(commander{ctx, s})
	if err != nil || standbykeeper.Serves(r) {
		return err
	}
	return invalidf("the cluster", "is a standby, or is handing over to one; use the active cluster, "+
		"or run `kiloraft standby promote` first")
}
