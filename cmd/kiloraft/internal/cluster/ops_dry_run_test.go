package cluster

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
)

// serveForecasts answers dry runs with a forecast. Any other request fails the test.
func serveForecasts(t *testing.T) string {
	forecast := func(dry bool, node uint64) (*kiloraftpb.Forecast, error) {
		if !dry {
			t.Error("a request is not a dry run")
		}
		switch node {
		case 77:
			return nil, &shard.InvalidError{Field: "--to", Reason: "node 77 does not exist"} // as earlier releases say it
		case 1:
			return &kiloraftpb.Forecast{}, nil
		}
		return &kiloraftpb.Forecast{Changes: []*kiloraftpb.ForecastChange{
			{Kind: "transfer-leader", Shard: 2, SourceNode: 3, TargetNode: 1}, {Kind: "move", Shard: 2, SourceNode: 3, TargetNode: 4, Bytes: 3 << 20},
			{Kind: "add-replica", Shard: 5, TargetNode: 4, Bytes: 1 << 20}, {Kind: "remove-replica", Shard: 6, SourceNode: 3},
		}, Waits: []string{"shard 9: waits until node 2 answers"}}, nil
	}
	f := &clitest.Cluster{Shards: fakeShards()[1:2]}
	operation := func(forecast *kiloraftpb.Forecast, err error) (*kiloraftpb.OperationResponse, error) {
		return &kiloraftpb.OperationResponse{Forecast: forecast}, err
	}
	f.OnChange = func(q *kiloraftpb.ChangeReplicasRequest) (*kiloraftpb.OperationResponse, error) {
		return operation(forecast(q.GetDryRun(), q.GetTargetNode()))
	}
	f.OnDrain = func(q *kiloraftpb.DrainNodeRequest) (*kiloraftpb.OperationResponse, error) {
		return operation(forecast(q.GetDryRun(), q.GetNode()))
	}
	f.OnDecommission = func(q *kiloraftpb.DecommissionNodeRequest) (*kiloraftpb.OperationResponse, error) {
		return operation(forecast(q.GetDryRun(), q.GetNode()))
	}
	f.OnTransfer = func(q *kiloraftpb.TransferLeaderRequest) (*kiloraftpb.TransferLeaderResponse, error) {
		forecast, err := forecast(q.GetDryRun(), q.GetTargetNode())
		return &kiloraftpb.TransferLeaderResponse{Forecast: forecast}, err
	}
	return clitest.Serve(t, f)
}

func TestDryRun(t *testing.T) {
	address := serveForecasts(t)
	const want = `dry run: nothing was changed; the command would
  transfer the leader of shard 2 from node 3 to node 1
  move the replica of shard 2 from node 3 to node 4, about 3.0 MiB
  add a replica of shard 5 on node 4, about 1.0 MiB
  remove the replica of shard 6 on node 3
it would wait: shard 9: waits until node 2 answers
it would copy about 4.0 MiB in total
`
	for _, line := range []string{"shard move 2 --from 3 --to 4", "shard move --key a --from 3 --to 4", "shard add-replica 2 --to 4", "shard remove-replica --key a --from 3",
		"shard transfer-leader --key a --to 4", "node drain 4", "node drain 4 --undo", "node decommission 4"} {
		r := clitest.Command{}.Run(t, append(strings.Fields(line), "--dry-run", "--endpoints", address)...)
		r.Is(t, cli.ExitDone, want, "")
		clitest.Command{}.Run(t, append(strings.Fields(line), "--dry-run", "-o", "json", "--endpoints", address)...).HasJSON(t, `{"dry_run": true,
			"changes": [{}, {"kind": "move", "bytes": 3145728}, {}, {}], "bytes": 4194304, "waits": ["shard 9: waits until node 2 answers"]}`)
	}
	// A dry run is refused like the request itself.
	clitest.Command{}.Run(t, "shard", "add-replica", "2", "--to", "77", "--dry-run", "--endpoints", address).Is(t, cli.ExitFailed, "", "kiloraft: shard add-replica: shard 2: --to node 77 does not exist\n")
	clitest.Command{}.Run(t, "node", "drain", "1", "--dry-run", "--endpoints", address).Prints(t, "dry run: there is nothing to do\n")
	clitest.Command{}.Run(t, "node", "drain", "1", "--dry-run", "-o", "json", "--endpoints", address).HasJSON(t, `{"changes": [], "waits": []}`)
}

func TestDryRunVariable(t *testing.T) {
	c := clitest.Command{Env: map[string]string{"KILORAFT_ENDPOINTS": serveForecasts(t), "KILORAFT_DRY_RUN": "true"}}
	byVariable, byFlag := c.Run(t, "node", "drain", "3"), c.Run(t, "node", "drain", "3", "--dry-run")
	if byVariable.Code != cli.ExitDone || byVariable.Stdout != byFlag.Stdout || byVariable.Stderr != "" || byFlag.Stderr != "" {
		t.Errorf("by the variable: %+v\nby the flag: %+v", byVariable, byFlag)
	}

}
