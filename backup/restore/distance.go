package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

// distanceErrorMax is how far this machine's clock may be from the cluster's if a time is given as a distance from now.
const distanceErrorMax = 2 * time.Second

// ErrDistance refuses a time like "10m ago". Nothing was changed. Give the time itself.
var ErrDistance = errors.New("the clocks of this machine and the cluster differ")

// checkDistance fails if the goal's time rests on this machine's clock, and the cluster's contradicts that.
func (c *Config) checkDistance(ctx context.Context) error {
	if c.Ago == 0 {
		return nil
	}
	asked := time.Now()
	status, err := bulkload.Call(ctx, c.Target, c.Target.Cluster.Status, &pb.StatusRequest{})
	nanos := status.GetBackup().GetNowUnixNanos()
	if err != nil || nanos == 0 { // the node could not read the meta shard
		return err
	}
	return compareDistance(c.Goal.Time, asked, time.Now(), time.Unix(0, nanos))
}

// compareDistance takes the time of a node, which has read it between asked and answered.
func compareDistance(goal, asked, answered, cluster time.Time) error {
	if asked.Sub(cluster) <= distanceErrorMax && cluster.Sub(answered) <= distanceErrorMax {
		return nil
	}
	return fmt.Errorf("%w: the requested time is %s by this machine's clock, but %s by the cluster's", ErrDistance,
		goal.UTC().Format(time.RFC3339), goal.Add(cluster.Sub(answered)).UTC().Format(time.RFC3339))
}
