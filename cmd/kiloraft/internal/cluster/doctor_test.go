package cluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestDoctor(t *testing.T) {
	cputest.Long(t)
	second := &kiloraftpb.NodeInfo{Id: 2, Live: true}
	status := &kiloraftpb.StatusResponse{Nodes: 3, NodesLive: 3, Shards: 2, NodeInfos: []*kiloraftpb.NodeInfo{second}}
	meta := &kiloraftpb.ShardInfo{LeaderNode: 2, Descriptor_: &kiloraftpb.Descriptor{Id: 1}}
	f := &clitest.Cluster{
		Status: status,
		Shards: []*kiloraftpb.ShardInfo{meta},
		OnOperations: func(*kiloraftpb.ListOperationsRequest) (*kiloraftpb.ListOperationsResponse, error) {
			return &kiloraftpb.ListOperationsResponse{}, nil
		},
		OnExplain: func(*kiloraftpb.ExplainPlacementRequest) (*kiloraftpb.ExplainPlacementResponse, error) {
			return &kiloraftpb.ExplainPlacementResponse{Running: true}, nil
		},
	}
	address := clitest.Serve(t, f)
	r := clitest.Command{}.Run(t, "doctor", "--endpoints", address)
	if r.Code != cli.ExitDone || !strings.HasPrefix(r.Stdout, "no problems   3 of 3 nodes live, 2 shards\n\nnote      cluster: TLS is disabled") || r.Stderr != "" {
		t.Errorf("%+v", r)
	}
	second.AvailableBytes, second.Gauges = 1<<30, map[string]float64{"disk_pressure": 100}
	f.OnOperations = func(*kiloraftpb.ListOperationsRequest) (*kiloraftpb.ListOperationsResponse, error) {
		return nil, errors.New("the meta shard is away")
	}
	r = clitest.Command{}.Run(t, "doctor", "--endpoints", address)
	if r.Code != cli.ExitFailed || !strings.HasPrefix(r.Stdout, "2 problems   3 of 3 nodes live") || !strings.Contains(r.Stdout, "\ncritical  node 2: low disk space: 1.0 GiB free") || !strings.Contains(r.Stdout, "the meta shard is away") || r.Stderr != "" {
		t.Errorf("%+v", r)
	}
	f.OnSettings = func() (*kiloraftpb.ListSettingsResponse, error) { return nil, errors.New("the meta shard is away") }
	if r := (clitest.Command{}).Run(t, "doctor", "--endpoints", address); strings.Count(r.Stdout, "the meta shard is away") != 1 {
		t.Errorf("the same error of two requests: %+v", r)
	}
	r = clitest.Command{}.Run(t, "doctor", "-o", "json", "--endpoints", address)
	if r.Code != cli.ExitFailed || r.Stderr != "" {
		t.Errorf("%+v", r)
	}
	var got struct {
		Healthy  *bool
		Findings []struct{ Severity, About, What, Doing, Todo string }
	}
	r.Code = cli.ExitDone
	clitest.ReadJSON(t, r, &got)
	if got.Healthy == nil || *got.Healthy || len(got.Findings) != 3 || got.Findings[0].About != "node 2" || got.Findings[0].Todo == "" {
		t.Errorf("%+v", got)
	}
	clitest.Command{}.Run(t, "doctor", "--timeout", "300ms", "--endpoints",
		porttest.Reserve(t)).Fails(t, cli.ExitFailed, "cannot connect")
}
