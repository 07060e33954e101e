package cluster

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func TestCommandsSayThatPlacementMayUndoThem(t *testing.T) {
	for _, test := range []struct {
		setting           *kiloraftpb.Setting
		leaders, replicas bool
	}{
		{&kiloraftpb.Setting{Name: "placement.paused", Value: "false"}, true, true},
		{&kiloraftpb.Setting{Name: "placement.rebalance", Value: "false"}, true, false},
		{&kiloraftpb.Setting{Name: "placement.paused", Value: "true"}, false, false},
	} {
		address := clitest.Serve(t, &clitest.Cluster{
			Settings: []*kiloraftpb.Setting{test.setting},
			Shards:   fakeShards()[1:2],
			OnTransfer: func(*kiloraftpb.TransferLeaderRequest) (*kiloraftpb.TransferLeaderResponse, error) {
				return &kiloraftpb.TransferLeaderResponse{LeaderNode: 3}, nil
			},
			OnChange: func(*kiloraftpb.ChangeReplicasRequest) (*kiloraftpb.OperationResponse, error) {
				return &kiloraftpb.OperationResponse{Operation: &kiloraftpb.Operation{State: operationDone}}, nil
			},
		})
		for arguments, want := range map[string]bool{"transfer-leader 2 --to 3": test.leaders, "move 2 --from 1 --to 4": test.replicas, "add-replica 2 --to 4": false} {
			r := clitest.Command{}.Run(t, strings.Fields("shard "+arguments+" --endpoints "+address)...)
			if r.Code != cli.ExitDone || strings.Contains(r.Stderr, "again within seconds") != want {
				t.Errorf("%s with %v: %+v", arguments, test.setting, r)
			}
		}
	}
}
