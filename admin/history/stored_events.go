package history

// The starts, states and deaths of nodes and the changes of pins are stored in the meta shard, from cluster version 16
// on. The journals have starts and removals too, for an older cluster and for the time without a meta shard.

import (
	"context"
	"sync"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
)

// ClusterEvents is where a node finds the stored events of nodes and pins.
type ClusterEvents struct {
	// Stored reads them, or fails in time.
	Stored func(context.Context) (catalog.Stored[catalog.ClusterEvent], error)
	// AreStored reports whether the cluster's version stores any.
	AreStored func() bool
}

// readClusterEvents begins to read them, so that the survey can ask the nodes meanwhile. The result waits for them.
func (v *survey) readClusterEvents(ctx context.Context) func() ([]*pb.ClusterEvent, error) {
	read := sync.OnceValues(func() (events []*pb.ClusterEvent, err error) {
		if !v.ClusterEvents.AreStored() {
			return nil, nil
		}
		stored, err := v.ClusterEvents.Stored(ctx)
		for i := range stored.Events {
			events = append(events, v.describeStored(&stored.Events[i]))
		}
		return events, err
	})
	go read()
	return read
}

func (v *survey) describeStored(e *catalog.ClusterEvent) *pb.ClusterEvent {
	d := &pb.ClusterEvent{Kind: string(e.Kind), Unix: v.unix(v.timeOf(e.Unix)), Node: uint64(e.Node)}
	switch e.Kind {
	case catalog.EventStarted:
		start := startOf(e.Node, e.Incarnation)
		d.Kind, d.Value = start.kind, start.value
	case catalog.EventState:
		d.Kind = e.State.String() // eventRemoved is one of these
	}
	if e.Pin != nil {
		d.Pin = e.Pin.Proto()
	}
	return d
}
