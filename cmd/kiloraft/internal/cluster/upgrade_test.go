package cluster

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/kiloraft/kiloraft/api/describe/upgrade"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

// nodesAt returns nodes with IDs from 1 on. Each has three digits: its newest, minimum and active version. "-" is a
// node that does not answer.
func nodesAt(versions string) (nodes []*kiloraftpb.NodeInfo) {
	for i, v := range strings.Fields(versions) {
		n := &kiloraftpb.NodeInfo{Id: uint64(i + 1), Live: v != "-"}
		if n.Live && v != "111" {
			n.ClusterVersions = &kiloraftpb.ClusterVersions{Newest: uint32(v[0] - '0'), Minimum: uint32(v[1] - '0'), Active: uint32(v[2] - '0')}
		}
		nodes = append(nodes, n)
	}
	return nodes
}

func TestUpgradeStatus(t *testing.T) {
	for _, c := range []struct {
		nodes string
		phase upgrade.Phase
		text  string // of upgrade status and of status
	}{
		{"111 111 -", upgrade.Finalized, ""},
		{"211 111 111", upgrade.Mixed, "restart nodes 2, 3 with the new binary"},
		{"211 211 211", upgrade.Upgraded, "run `kiloraft upgrade finalize`"},
		{"211 211 -", upgrade.Upgraded, "start or decommission node 3"},
		{"221 211 221", upgrade.Finalizing, "it is waiting for node 2"},
		{"221 - 111", upgrade.Finalizing, "it is waiting for nodes 2, 3"},
		{"222 222 221", upgrade.Finalized, ""},
		{"222 222 211", upgrade.Finalized,
			"node 3 is rejected by the other nodes: the node's store is at cluster version 1"},
		{"322 222 222", upgrade.Mixed, "only some nodes support version 3"},
	} {
		address := clitest.Serve(t, &clitest.Cluster{Nodes: nodesAt(c.nodes), Status: &kiloraftpb.StatusResponse{NodeInfos: nodesAt(c.nodes)}})
		var record upgradeRecord
		clitest.ReadJSON(t, clitest.Command{}.Run(t, "upgrade", "status", "-o", "json", "--endpoints", address), &record)
		if r := (clitest.Command{}).Run(t, "upgrade", "status", "--endpoints", address); record.Phase != c.phase || len(record.Nodes) != 3 || !strings.Contains(r.Stdout, c.text) {
			t.Errorf("%s: %+v\n%s", c.nodes, record, r.Stdout)
		}
		var s statusRecord
		clitest.ReadJSON(t, clitest.Command{}.Run(t, "status", "-o", "json", "--endpoints", address), &s)
		if problems := strings.Join(s.Problems, "\n"); (problems == "") != (c.text == "") || !strings.Contains(problems, c.text) || s.ClusterVersion != record.Active {
			t.Errorf("%s: status has version %d and the problems %q", c.nodes, s.ClusterVersion, problems)
		}
	}
}

func TestUpgradeFinalize(t *testing.T) {
	for _, c := range []struct {
		args     string
		before   uint32
		underWay bool
		err      error
		stages   []string // that the nodes report, one after the other; the command must ask for all
		code     int
		text     string
	}{
		{"", 1, false, nil, []string{"211 211", "221 221", "222 221", "222 222"}, cli.ExitDone, "finalized the upgrade: the cluster is at version 2"},
		{"--dry-run", 1, true, nil, nil, cli.ExitDone, "has already started"},
		{"--dry-run", 1, false, nil, nil, cli.ExitDone, "would finalize the upgrade from cluster version 1"},
		{"", 2, false, nil, nil, cli.ExitDone, "nothing to finalize"},
		{"--timeout 1s", 1, true, nil, []string{"221 -"}, cli.ExitFailed, "the finalization is still running"},
	} {
		var asked atomic.Int32
		address := clitest.Serve(t, &clitest.Cluster{
			OnFinalize: func(q *kiloraftpb.FinalizeUpgradeRequest) (*kiloraftpb.FinalizeUpgradeResponse, error) {
				if q.DryRun != (c.args == "--dry-run") {
					t.Errorf("%q sends %v", c.args, q)
				}
				return &kiloraftpb.FinalizeUpgradeResponse{Before: c.before, Target: 2, UnderWay: c.underWay}, c.err
			},
			OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) {
				return &kiloraftpb.ListNodesResponse{Nodes: nodesAt(c.stages[min(int(asked.Add(1)), len(c.stages))-1])}, nil
			},
		})
		r := clitest.Command{}.Run(t, append([]string{"upgrade", "finalize", "--endpoints", address}, strings.Fields(c.args)...)...)
		if r.Code != c.code || !strings.Contains(r.Stdout+r.Stderr, c.text) || r.Code == cli.ExitDone && int(asked.Load()) != len(c.stages) {
			t.Errorf("%+v: %+v after %d lists", c, r, asked.Load())
		}
	}
}
