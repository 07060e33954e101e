package cluster

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// fakeOperations is a cluster in which an operation ends after a few polls.
type fakeOperations struct {
	*clitest.Cluster
	mu     sync.Mutex
	op     *kiloraftpb.Operation
	polls  int
	end    string // its last state; empty: it never ends
	reason string // why it failed
}

func serveOperations(t *testing.T, end string) (s *fakeOperations, address string) {
	s = &fakeOperations{Cluster: &clitest.Cluster{Shards: fakeShards()[1:2]}, end: end}
	s.OnChange = func(q *kiloraftpb.ChangeReplicasRequest) (*kiloraftpb.OperationResponse, error) {
		if q.GetTargetNode() == 77 {
			return nil, shard.InputTargetNode.Invalidf("node 77 does not exist")
		}
		kind := "move"
		switch {
		case q.GetSourceNode() == 0:
			kind = "add-replica"
		case q.GetTargetNode() == 0:
			kind = "remove-replica"
		}
		return s.begin(&kiloraftpb.Operation{Kind: kind, Shard: q.GetShard(), SourceNode: q.GetSourceNode(), TargetNode: q.GetTargetNode()})
	}
	s.OnDrain = func(q *kiloraftpb.DrainNodeRequest) (*kiloraftpb.OperationResponse, error) {
		if q.GetUndo() {
			return &kiloraftpb.OperationResponse{Operation: &kiloraftpb.Operation{Kind: "drain", Node: q.GetNode(), State: "cancelled"}}, nil
		}
		return s.begin(&kiloraftpb.Operation{Kind: "drain", Node: q.GetNode()})
	}
	s.OnDecommission = func(q *kiloraftpb.DecommissionNodeRequest) (*kiloraftpb.OperationResponse, error) {
		return s.begin(&kiloraftpb.Operation{Kind: "decommission", Node: q.GetNode()})
	}
	s.OnCancel = func(q *kiloraftpb.CancelOperationRequest) (*kiloraftpb.OperationResponse, error) {
		if q.GetId() != 7 {
			return nil, &shard.InvalidError{Field: "operation", Reason: "8 does not exist"}
		}
		return &kiloraftpb.OperationResponse{Operation: &kiloraftpb.Operation{Id: 7, Kind: "drain", Node: 3, State: "cancelled"}}, nil
	}
	s.OnOperations = s.list
	s.OnExplain = func(q *kiloraftpb.ExplainPlacementRequest) (*kiloraftpb.ExplainPlacementResponse, error) {
		return &kiloraftpb.ExplainPlacementResponse{Lines: []string{"shard " + shard.ID(q.GetShard()).String(), "node " + shard.NodeID(q.GetNode()).String()}}, nil
	}
	s.OnSetSetting = func(q *kiloraftpb.SetSettingRequest) (*kiloraftpb.SetSettingResponse, error) {
		return &kiloraftpb.SetSettingResponse{Setting: &kiloraftpb.Setting{Name: q.GetName(), Kind: "boolean", Value: q.GetValue(), Default: "false", Min: "false", Max: "true", Set: true}}, nil
	}
	return s, clitest.Serve(t, s.Cluster)
}

func (s *fakeOperations) begin(op *kiloraftpb.Operation) (*kiloraftpb.OperationResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	op.Id, op.State, op.Progress, op.BeganUnix = 7, "running", "begins", uint64(time.Now().Unix())
	s.op, s.polls = op, 0
	return &kiloraftpb.OperationResponse{Operation: op}, nil
}

func (s *fakeOperations) list(q *kiloraftpb.ListOperationsRequest) (*kiloraftpb.ListOperationsResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.polls++
	switch {
	case s.op == nil || q.GetId() != 0 && q.GetId() != 7:
		return &kiloraftpb.ListOperationsResponse{}, nil
	case s.polls == 1:
		return nil, shard.ErrUnavailable // like a node that restarts; the operation continues
	}
	op := &kiloraftpb.Operation{Id: s.op.Id, Kind: s.op.Kind, Nodes: s.op.Nodes, Shard: s.op.Shard, SourceNode: s.op.SourceNode, TargetNode: s.op.TargetNode, Node: s.op.Node,
		State: "running", Progress: "the learner is being sent a snapshot", BeganUnix: s.op.BeganUnix}
	if s.polls >= 4 && s.end != "" {
		op.State, op.Progress, op.Reason = s.end, "", s.reason
	}
	return &kiloraftpb.ListOperationsResponse{Operations: []*kiloraftpb.Operation{op}}, nil
}

// enableScatter makes the fake answer every scatter with one operation, on shard 2.
func (s *fakeOperations) enableScatter() {
	s.OnScatter = func(q *kiloraftpb.ScatterShardsRequest) (*kiloraftpb.ScatterShardsResponse, error) {
		op := &kiloraftpb.Operation{Kind: "scatter", Shard: 2, Nodes: []uint64{4, 1, 3}}
		if !q.GetDryRun() {
			begun, err := s.begin(op)
			if err != nil {
				return nil, err
			}
			op = begun.GetOperation()
		}
		r := &kiloraftpb.ScatterShardsResponse{Operations: []*kiloraftpb.Operation{op}}
		if q.GetShard() == 0 {
			r.Refused = []*kiloraftpb.PlacementNote{{Id: 3, Text: "its members are changing"}}
		}
		return r, nil
	}
}

func TestScatterWaitsForItsOperations(t *testing.T) {
	cputest.Long(t)
	s, address := serveOperations(t, "done")
	s.enableScatter()
	for line, message := range map[string]string{
		"shard scatter 2":         "scatter shard 2 to nodes 1, 3, 4, leader on node 4: done\n",
		"shard scatter --key a":   "scatter shard 2 to nodes 1, 3, 4, leader on node 4: done\n",
		"shard scatter":           "scatter shard 2 to nodes 1, 3, 4, leader on node 4: done\n",
		"shard scatter --dry-run": "scatter shard 2 to nodes 1, 3, 4, leader on node 4: planned\n",
	} {
		r := clitest.Command{}.Run(t, append(strings.Fields(line), "--endpoints", address)...)
		r.Prints(t, message)
		if (len(strings.Fields(strings.TrimSuffix(line, " --dry-run"))) == 2) != strings.Contains(r.Stderr, "shard 3 stays where it is: its members are changing\n") {
			t.Errorf("%s: stderr %q", line, r.Stderr)
		}
	}
	clitest.Command{}.Run(t, "shard", "scatter", "2", "-o", "json", "--endpoints", address).HasJSON(t, `{"dry_run": false, "operations": [{"kind": "scatter", "state": "done", "nodes": [4, 1, 3]}]}`)
	s, address = serveOperations(t, "failed")
	s.enableScatter()
	s.reason = "node 4 is dead"
	if r := (clitest.Command{}).Run(t, "shard", "scatter", "2", "--endpoints", address); r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "operation 7 on shard 2 is failed: node 4 is dead") {
		t.Errorf("%+v", r)
	}
}

func TestTheScatterOfAPrefixGoesOnUntilNoShardIsLeftOut(t *testing.T) {
	t.Parallel()
	for _, stuck := range []bool{false, true} {
		var calls atomic.Int32
		s, address := serveOperations(t, "done")
		s.enableScatter()
		s.OnPrefix = func(*kiloraftpb.PrefixRequest) (*kiloraftpb.ScatterShardsResponse, error) {
			switch calls.Add(1) {
			case 1:
				return nil, &shard.NotReadyError{Reason: "shard 3 cannot be scattered yet"}
			case 2:
				return s.OnScatter(&kiloraftpb.ScatterShardsRequest{}) // it leaves out shard 3
			}
			if stuck {
				return &kiloraftpb.ScatterShardsResponse{Refused: []*kiloraftpb.PlacementNote{{Id: 3, Text: "no"}}}, nil
			}
			return &kiloraftpb.ScatterShardsResponse{}, nil
		}
		r := clitest.Command{}.Run(t, "shard", "scatter", "--prefix", "p/", "--endpoints", address)
		if calls.Load() != 3 || (r.Code == cli.ExitFailed) != stuck || strings.Contains(r.Stderr, "stays") != stuck {
			t.Errorf("stuck: %v, after %d calls: %+v", stuck, calls.Load(), r)
		}
	}
}

func TestCommandsWaitForTheirOperations(t *testing.T) {
	cputest.Long(t)
	_, address := serveOperations(t, "done")
	for line, message := range map[string]string{
		"shard move 2 --from 3 --to 4":       "the replica of shard 2 has moved from node 3 to node 4\n",
		"shard add-replica 2 --to 4":         "shard 2 now has a replica on node 4\n",
		"shard remove-replica 2 --from 3":    "shard 2 no longer has a replica on node 3\n",
		"shard move --key a --from 3 --to 4": "the replica of shard 2 has moved from node 3 to node 4\n",
		"node drain 3":                       "node 3 is drained: it leads no shards and is safe to stop\n",
		"node drain 3 --undo":                "node 3 is no longer drained; leaders return to it gradually\n",
		"node decommission 3":                "node 3 has no replicas left and is no longer part of the cluster\n",
	} {
		r := clitest.Command{}.Run(t, append(strings.Fields(line), "--endpoints", address)...)
		r.Prints(t, message)
		if !strings.Contains(line, "undo") && !strings.HasPrefix(r.Stderr, "operation 7: begins\n") {
			t.Errorf("%s: no progress in %q", line, r.Stderr)
		}
	}
	clitest.Command{}.Run(t, "shard", "move", "2", "--from", "3", "--to", "4", "-o", "json", "--endpoints", address).HasJSON(t, `{"id": 7, "kind": "move", "shard": 2, "from_node": 3, "to_node": 4, "state": "done"}`)
}

func TestOperationsThatFail(t *testing.T) {
	cputest.Long(t)
	s, address := serveOperations(t, "failed")
	s.reason = "node 4 is dead"
	r := clitest.Command{}.Run(t, "shard", "move", "2", "--from", "3", "--to", "4", "--endpoints", address)
	if r.Code != cli.ExitFailed || r.Stdout != "" || !strings.HasSuffix(r.Stderr, "kiloraft: shard move: operation 7 failed: node 4 is dead\n") {
		t.Errorf("%+v", r)
	}
	_, address = serveOperations(t, "cancelled")
	if r := (clitest.Command{}).Run(t, "node", "decommission", "3", "--endpoints", address); r.Code != cli.ExitFailed || !strings.HasSuffix(r.Stderr, "operation 7 was cancelled\n") {
		t.Errorf("%+v", r)
	}
	// A drain that another operator cancels is not recorded any more.
	s, address = serveOperations(t, "")
	s.OnOperations = func(*kiloraftpb.ListOperationsRequest) (*kiloraftpb.ListOperationsResponse, error) {
		return &kiloraftpb.ListOperationsResponse{}, nil
	}
	clitest.Command{}.Run(t, "node", "drain", "3", "--endpoints", address).Fails(t, cli.ExitFailed, "operation 7 has ended: it was cancelled")
	_, address = serveOperations(t, "")
	r = clitest.Command{}.Run(t, "node", "drain", "3", "--timeout", "700ms", "--endpoints", address)
	r.Fails(t, cli.ExitFailed, "timed out after 700ms (--timeout), but operation 7 is still running",
		"kiloraft ops cancel 7")
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	clitest.Command{}.RunContext(t, ctx, "shard", "add-replica", "2", "--to", "4", "--endpoints", address).Fails(t, cli.ExitFailed, "interrupted")
	clitest.Command{}.Run(t, "shard", "add-replica", "2", "--to", "77", "--endpoints", address).Is(t, cli.ExitFailed, "", "kiloraft: shard add-replica: shard 2: --to node 77 does not exist\n")
	clitest.Command{}.Run(t, "shard", "move", "99", "--from", "1", "--to", "2", "--endpoints", address).Is(t, cli.ExitFailed, "", "kiloraft: shard move: there is no shard 99\n")
}

func TestOps(t *testing.T) {
	s, address := serveOperations(t, "")
	clitest.Command{}.Run(t, "ops", "list", "-o", "json", "--endpoints", address).Prints(t, "[]\n")
	if _, err := s.begin(&kiloraftpb.Operation{Kind: "move", Shard: 2, SourceNode: 3, TargetNode: 4}); err != nil {
		t.Fatal(err)
	}
	s.polls = 1
	want := `OPERATION  DESCRIPTION                                        STATE    STARTED  ENDED  DETAILS
7          move the replica of shard 2 from node 3 to node 4  running  `
	if r := (clitest.Command{}).Run(t, "ops", "list", "--endpoints", address); !strings.HasPrefix(r.Stdout, want) || !strings.HasSuffix(r.Stdout, " ago   –      the learner is being sent a snapshot\n") {
		t.Errorf("%+v", r)
	}
	clitest.Command{}.Run(t, "ops", "show", "7", "--endpoints", address).Prints(t, "operation 7: move the replica of shard 2 from node 3 to node 4: running: the learner is being sent a snapshot\n")
	clitest.Command{}.Run(t, "ops", "show", "8", "--endpoints", address).Fails(t, cli.ExitFailed, "there is no operation 8")
	clitest.Command{}.Run(t, "ops", "cancel", "7", "--endpoints", address).Prints(t, "operation 7: drain node 3: cancelled\n")
	clitest.Command{}.Run(t, "ops", "cancel", "8", "--endpoints", address).Fails(t, cli.ExitFailed, "operation 8 does not exist")
}

func TestPlacementCommands(t *testing.T) {
	_, address := serveOperations(t, "")
	clitest.Command{}.Run(t, "placement", "pause", "-o", "json", "--endpoints", address).HasJSON(t, `{"name": "placement.paused", "value": true, "default": false}`)
	clitest.Command{}.Run(t, "placement", "resume", "--endpoints", address).Prints(t, "placement is resumed\n")
	clitest.Command{}.Run(t, "placement", "explain", "--shard", "5", "--endpoints", address).Prints(t, "shard 5\nnode 0\n")
	clitest.Command{}.Run(t, "placement", "explain", "--key", "apple", "--endpoints", address).Prints(t, "shard 2\nnode 0\n")
	clitest.Command{}.Run(t, "placement", "explain", "--node", "3", "-o", "json", "--endpoints", address).HasJSON(t, `{"node": 3, "lines": ["shard 0", "node 3"]}`)
}

// Nobody waits for an operation of a cluster that is gone.
func TestWaitingEndsWithoutAnswers(t *testing.T) {
	s, address := serveOperations(t, "")
	var polls atomic.Int64
	s.OnOperations = func(q *kiloraftpb.ListOperationsRequest) (*kiloraftpb.ListOperationsResponse, error) {
		if polls.Add(1) > 1 {
			return nil, shard.ErrUnavailable
		}
		return s.list(q)
	}
	c := clitest.Command{Env: map[string]string{"KILORAFT_TIMEOUT": "1s"}}
	r := c.Run(t, "node", "drain", "3", "--endpoints", address)
	r.Fails(t, cli.ExitFailed, "unavailable", "but operation 7 is still running")
}
