package clitest

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"testing"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/certs"
)

// Secure adds TLS to a listener if certsDir is not empty.
func Secure(certsDir string, l net.Listener) (net.Listener, []grpc.ServerOption, error) {
	if certsDir == "" {
		return l, api.ServerOptions(), nil
	}
	log := slog.New(slog.DiscardHandler)
	source, err := certs.OpenNode(certsDir, "127.0.0.1", log)
	if err != nil {
		return nil, nil, err
	}
	return source.ListenGRPC(l, nil, log), append(api.ServerOptions(), grpc.Creds(certs.ServerCredentials())), nil
}

// Cluster serves Cluster and Admin. A call panics if its function is nil.
type Cluster struct {
	kiloraftpb.UnimplementedClusterServer
	kiloraftpb.UnimplementedAdminServer
	Node           uint64 // in the answer to Info
	OnInit         func(*kiloraftpb.InitRequest) (*kiloraftpb.InitResponse, error)
	OnStatus       func() (*kiloraftpb.StatusResponse, error)
	OnListNodes    func() (*kiloraftpb.ListNodesResponse, error)
	OnListShards   func(*kiloraftpb.ListShardsRequest) (*kiloraftpb.ListShardsResponse, error)
	OnTransfer     func(*kiloraftpb.TransferLeaderRequest) (*kiloraftpb.TransferLeaderResponse, error)
	OnSettings     func() (*kiloraftpb.ListSettingsResponse, error)
	OnSetSetting   func(*kiloraftpb.SetSettingRequest) (*kiloraftpb.SetSettingResponse, error)
	OnInspectKey   func(*kiloraftpb.InspectKeyRequest) (*kiloraftpb.InspectKeyResponse, error)
	OnChange       func(*kiloraftpb.ChangeReplicasRequest) (*kiloraftpb.OperationResponse, error)
	OnScatter      func(*kiloraftpb.ScatterShardsRequest) (*kiloraftpb.ScatterShardsResponse, error)
	OnDrain        func(*kiloraftpb.DrainNodeRequest) (*kiloraftpb.OperationResponse, error)
	OnDecommission func(*kiloraftpb.DecommissionNodeRequest) (*kiloraftpb.OperationResponse, error)
	OnCancel       func(*kiloraftpb.CancelOperationRequest) (*kiloraftpb.OperationResponse, error)
	OnOperations   func(*kiloraftpb.ListOperationsRequest) (*kiloraftpb.ListOperationsResponse, error)
	OnExplain      func(*kiloraftpb.ExplainPlacementRequest) (*kiloraftpb.ExplainPlacementResponse, error)
	OnCheckShard   func(*kiloraftpb.CheckShardRequest) (*kiloraftpb.CheckShardResponse, error)
	OnFinalize     func(*kiloraftpb.FinalizeUpgradeRequest) (*kiloraftpb.FinalizeUpgradeResponse, error)
}

func (f *Cluster) Info(context.Context, *kiloraftpb.InfoRequest) (*kiloraftpb.InfoResponse, error) {
	return &kiloraftpb.InfoResponse{ClusterId: bytes.Repeat([]byte{1}, 16), NodeId: f.Node}, nil
}

func (f *Cluster) Init(_ context.Context, q *kiloraftpb.InitRequest) (*kiloraftpb.InitResponse, error) {
	r, err := f.OnInit(q)
	return r, api.Status(err)
}

func (f *Cluster) ScatterShards(_ context.Context, q *kiloraftpb.ScatterShardsRequest) (*kiloraftpb.ScatterShardsResponse, error) {
	r, err := f.OnScatter(q)
	return r, api.Status(err)
}

func (f *Cluster) ChangeReplicas(_ context.Context, q *kiloraftpb.ChangeReplicasRequest) (*kiloraftpb.OperationResponse, error) {
	r, err := f.OnChange(q)
	return r, api.Status(err)
}

func (f *Cluster) DrainNode(_ context.Context, q *kiloraftpb.DrainNodeRequest) (*kiloraftpb.OperationResponse, error) {
	r, err := f.OnDrain(q)
	return r, api.Status(err)
}

func (f *Cluster) DecommissionNode(_ context.Context, q *kiloraftpb.DecommissionNodeRequest) (*kiloraftpb.OperationResponse, error) {
	r, err := f.OnDecommission(q)
	return r, api.Status(err)
}

func (f *Cluster) CancelOperation(_ context.Context, q *kiloraftpb.CancelOperationRequest) (*kiloraftpb.OperationResponse, error) {
	r, err := f.OnCancel(q)
	return r, api.Status(err)
}

func (f *Cluster) ListOperations(_ context.Context, q *kiloraftpb.ListOperationsRequest) (*kiloraftpb.ListOperationsResponse, error) {
	r, err := f.OnOperations(q)
	return r, api.Status(err)
}

func (f *Cluster) ExplainPlacement(_ context.Context, q *kiloraftpb.ExplainPlacementRequest) (*kiloraftpb.ExplainPlacementResponse, error) {
	r, err := f.OnExplain(q)
	return r, api.Status(err)
}

func (f *Cluster) CheckShard(_ context.Context, q *kiloraftpb.CheckShardRequest) (*kiloraftpb.CheckShardResponse, error) {
	r, err := f.OnCheckShard(q)
	return r, api.Status(err)
}

func (f *Cluster) Status(_ context.Context, q *kiloraftpb.StatusRequest) (*kiloraftpb.StatusResponse, error) {
	r, err := f.OnStatus()
	if q.Shards && err == nil {
		var list *kiloraftpb.ListShardsResponse
		list, err = f.OnListShards(&kiloraftpb.ListShardsRequest{})
		r.ShardInfos = list.GetShards()
	}
	return r, api.Status(err)
}

func (f *Cluster) ListNodes(context.Context, *kiloraftpb.ListNodesRequest) (*kiloraftpb.ListNodesResponse, error) {
	r, err := f.OnListNodes()
	return r, api.Status(err)
}

func (f *Cluster) ListShards(_ context.Context, q *kiloraftpb.ListShardsRequest) (*kiloraftpb.ListShardsResponse, error) {
	r, err := f.OnListShards(q)
	return r, api.Status(err)
}

func (f *Cluster) TransferLeader(_ context.Context, q *kiloraftpb.TransferLeaderRequest) (*kiloraftpb.TransferLeaderResponse, error) {
	r, err := f.OnTransfer(q)
	return r, api.Status(err)
}

func (f *Cluster) ListSettings(context.Context, *kiloraftpb.ListSettingsRequest) (*kiloraftpb.ListSettingsResponse, error) {
	if f.OnSettings == nil { // commands that move something ask whether it will stay
		return &kiloraftpb.ListSettingsResponse{}, nil
	}
	r, err := f.OnSettings()
	return r, api.Status(err)
}

func (f *Cluster) SetSetting(_ context.Context, q *kiloraftpb.SetSettingRequest) (*kiloraftpb.SetSettingResponse, error) {
	r, err := f.OnSetSetting(q)
	return r, api.Status(err)
}

func (f *Cluster) InspectKey(_ context.Context, q *kiloraftpb.InspectKeyRequest) (*kiloraftpb.InspectKeyResponse, error) {
	r, err := f.OnInspectKey(q)
	return r, api.Status(err)
}

// Serve serves f on a loopback port until the test ends.
func Serve(t *testing.T, f *Cluster) (address string) {
	t.Helper()
	return ServeTLS(t, "", f)
}

// ServeTLS is Serve with the certificates of a node in certsDir.
func ServeTLS(t *testing.T, certsDir string, f *Cluster) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l, options, err := Secure(certsDir, l)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(options...)
	kiloraftpb.RegisterClusterServer(s, f)
	kiloraftpb.RegisterAdminServer(s, f)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(l)
	}()
	t.Cleanup(func() {
		s.Stop()
		<-done
	})
	return l.Addr().String()
}

// HealthyStatus returns the status of a cluster of two nodes and nine shards.
func HealthyStatus() *kiloraftpb.StatusResponse {
	compacted := uint64(17_000_000)
	return &kiloraftpb.StatusResponse{Healthy: true, ClusterId: []byte("0123456789abcdef"), Nodes: 2, NodesLive: 2, Shards: 9, Revision: 18_204_551, CompactedRevision: &compacted,
		Keys: 1_204_113, Bytes: 1_932_735_283, NodeInfos: []*kiloraftpb.NodeInfo{
			{Id: 1, Address: "127.0.0.1:7400", HttpAddress: "127.0.0.1:7401", Live: true, Shards: 9, Leaders: 5, Bytes: 1 << 30, LogBytes: 61 << 20, Incarnation: 3, UptimeSeconds: 130, Version: "0.1.0", State: "serving"},
			{Id: 2, Address: "127.0.0.1:7402", State: "serving", SilentSeconds: 65},
		}}
}

func (f *Cluster) FinalizeUpgrade(_ context.Context, q *kiloraftpb.FinalizeUpgradeRequest) (*kiloraftpb.FinalizeUpgradeResponse, error) {
	r, err := f.OnFinalize(q)
	return r, api.Status(err)
}
