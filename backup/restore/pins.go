package restore

import (
	"context"
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/placement/pins"
)

// droppedPins returns the backup's pins that the cluster does not have, and warns of each. No restore sets or removes a
// pin: IDs and localities mean other machines in another cluster, and in the backup's own they may have been replaced.
func (c *Config) droppedPins(ctx context.Context, plan *repository.Plan) (dropped []*pins.Pin, err error) {
	if plan.Pins.Set == nil {
		return nil, nil
	}
	present, err := pins.FromResponse(
		bulkload.Call(ctx, c.Target, c.Target.Cluster.ListPins, &pb.ListPinsRequest{WithoutStatus: true}))
	if err != nil {
		return nil, fmt.Errorf("list the cluster's pins: %w", err)
	}
	for _, pin := range plan.Pins.All() {
		if !present.Has(pin) {
			dropped = append(dropped, pin)
			c.Warn(fmt.Sprintf("warning: the pin of %s is not restored; to set it, check the nodes and run `%s`",
				pin.Subject(), pin.Command()))
		}
	}
	return dropped, nil
}
