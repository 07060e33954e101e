package node

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/placement/driver"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// The node with the fewest leaders may be unable to take any, for example because its disk is slow
// and its log lags. Then another one gets the shard.
func TestHandOverTarget(t *testing.T) {
	d := shard.Descriptor{Replicas: newReplicas(shard.Voter, shard.Voter, shard.Voter, shard.Voter, shard.Learner)}
	leaders := nodeRanks{2: {Load: 5}, 3: {}, 4: {Load: 7}, 5: {}}
	silent := []raftgroup.Progress{{Replica: 2, Active: true}, {Replica: 3}, {Replica: 4, Active: true}}
	for _, c := range []struct {
		progress []raftgroup.Progress
		failed   []shard.ReplicaID
		want     shard.ReplicaID
	}{
		{nil, nil, 3},
		{silent, nil, 2},
		{nil, []shard.ReplicaID{3}, 2},
		{nil, []shard.ReplicaID{3, 2}, 4},
		{silent, []shard.ReplicaID{2, 4}, 3},
		{nil, []shard.ReplicaID{3, 2, 4}, 3},
	} {
		if got, ok := handOverTarget(d.Replicas, c.progress, c.failed, leaders); !ok || got.ID != c.want {
			t.Errorf("after %v have failed: replica %d, %v, want %d", c.failed, got.ID, ok, c.want)
		}
	}
	if got, ok := handOverTarget(d.Replicas, nil, nil, nodeRanks{5: {}}); ok {
		t.Errorf("replica %d does not vote", got.ID)
	}
}

// Placement keeps leaders away from some nodes, so these lead the least. They must not get those of a node that stops.
func TestHandOverRanksNodesAsPlacementDoes(t *testing.T) {
	type report = pb.NodeReportResponse
	slow := []*pb.SlowPeer{{Node: 3, Seconds: 1}}
	says := func(term uint64, state shard.NodeState) *pb.PlacementReport {
		return &pb.PlacementReport{Term: term, Nodes: []*pb.PlacementNode{{Id: 3, State: state.String()}}}
	}
	for name, c := range map[string]struct {
		change func(own, busy, idle *report)
		want   shard.NodeID
	}{
		"well":             {func(_, _, _ *report) {}, 3},
		"slow":             {func(own, busy, _ *report) { own.SlowPeers, busy.SlowPeers = slow, slow }, 2},
		"slow for one":     {func(own, _, _ *report) { own.SlowPeers = slow }, 3},
		"on a thin link":   {func(own, _, _ *report) { own.SlowPeers = []*pb.SlowPeer{{Node: 3, Seconds: 1, ThinLink: true}} }, 2},
		"indexing":         {func(_, _, idle *report) { idle.Indexing = true }, 2},
		"stopping":         {func(_, _, idle *report) { idle.Stopping = true }, 2},
		"far":              {func(own, _, _ *report) { own.RoundTrips = []*pb.PeerRoundTrip{{Node: 3, Nanoseconds: 1e8}} }, 2},
		"drained":          {func(_, _, idle *report) { idle.Node.State = "draining" }, 2},
		"drained just now": {func(own, _, idle *report) { own.Placement, idle.Node.State = says(1, shard.Draining), "serving" }, 2},
		"leaving": {func(own, busy, _ *report) {
			own.Placement, busy.Placement = says(1, shard.Serving), says(2, shard.Decommissioning)
		}, 2},
		"drained, and alone": {func(_, busy, idle *report) { busy.Stopping, idle.Node.State = true, "draining" }, 3},
	} {
		own, busy, idle := &report{}, &report{Node: &pb.NodeInfo{Id: 2, Leaders: 9}}, &report{Node: &pb.NodeInfo{Id: 3}}
		c.change(own, busy, idle)
		voters := newReplicas(shard.Voter, shard.Voter, shard.Voter)
		if got, _ := handOverTarget(voters, nil, nil, rankNodes(own, []*report{busy, idle})); got.Node != c.want {
			t.Errorf("node 3 is %s: node %d is chosen", name, got.Node)
		}
	}
}

// failingPeers answers every question for a report with an error.
type failingPeers struct {
	Peers
	err error
}

func (p failingPeers) Report(_ string, _ ReportQuery, _ time.Duration, done func(*pb.NodeReportResponse, error)) {
	done(nil, p.err)
}

// A busy node that does not answer in time is asked again, and one that is down is not waited for.
func TestHandOverAsksBusyNodesAgain(t *testing.T) {
	for _, c := range []struct {
		err  error
		late bool
	}{{fmt.Errorf("no answer: %w", context.DeadlineExceeded), true}, {errors.New("connection refused"), false}} {
		n := &Node{cfg: Config{Identity: storage.Identity{Node: 1}, Peers: failingPeers{err: c.err}},
			addresses: &AddressBook{byNode: map[shard.NodeID]storage.NodeAddress{1: {Address: "a"}, 2: {Address: "b"}}},
			driver:    &driver.Driver{},
			prober:    newIdleProber(func([]byte) {})}
		(&handOver{Node: n}).findTargets(func(leaders nodeRanks, late bool) {
			if len(leaders) > 0 || late != c.late {
				t.Errorf("%v: %v, late %v", c.err, leaders, late)
			}
		})
	}
}

func newReplicas(roles ...shard.Role) (rs []shard.Replica) {
	for i, role := range roles {
		rs = append(rs, shard.Replica{ID: shard.ReplicaID(i + 1), Node: shard.NodeID(i + 1), Role: role})
	}
	return rs
}
