package clitest

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/network/certs"
)

// Cluster serves the services Cluster and Admin with its functions. Without a function, the status and the lists
// come from the fields above them, and any other call panics.
type Cluster struct {
	ID       byte   // added to the cluster ID in the answer to Info
	Node     uint64 // in the answer to Info
	Status   *kiloraftpb.StatusResponse
	Nodes    []*kiloraftpb.NodeInfo
	Shards   []*kiloraftpb.ShardInfo // a request selects them by ID only
	Settings []*kiloraftpb.Setting
	Callers  []*kiloraftpb.CallerRow
	Limits   []*kiloraftpb.LimitInfo
	Newest   clusterversion.Version // of the node's binary; 0: clusterversion.Newest

	OnInit         func(*kiloraftpb.InitRequest) (*kiloraftpb.InitResponse, error)
	OnStatus       func() (*kiloraftpb.StatusResponse, error)
	OnListNodes    func() (*kiloraftpb.ListNodesResponse, error)
	OnListShards   func(*kiloraftpb.ListShardsRequest) (*kiloraftpb.ListShardsResponse, error)
	OnTransfer     func(*kiloraftpb.TransferLeaderRequest) (*kiloraftpb.TransferLeaderResponse, error)
	OnSettings     func() (*kiloraftpb.ListSettingsResponse, error)
	OnSetSetting   func(*kiloraftpb.SetSettingRequest) (*kiloraftpb.SetSettingResponse, error)
	OnSetLimit     func(*kiloraftpb.SetLimitRequest) (*kiloraftpb.SetLimitResponse, error)
	OnRemoveLimit  func(*kiloraftpb.RemoveLimitRequest) (*kiloraftpb.RemoveLimitResponse, error)
	OnInspectKey   func(*kiloraftpb.InspectKeyRequest) (*kiloraftpb.InspectKeyResponse, error)
	OnUsage        func(*kiloraftpb.UsageRequest) (*kiloraftpb.UsageResponse, error)
	OnChange       func(*kiloraftpb.ChangeReplicasRequest) (*kiloraftpb.OperationResponse, error)
	OnScatter      func(*kiloraftpb.ScatterShardsRequest) (*kiloraftpb.ScatterShardsResponse, error)
	OnPrefix       func(*kiloraftpb.PrefixRequest) (*kiloraftpb.ScatterShardsResponse, error) // ScatterPrefix
	OnSplit        func(*kiloraftpb.SplitShardRequest) (*kiloraftpb.SplitShardResponse, error)
	OnMerge        func(*kiloraftpb.MergeShardsRequest) (*kiloraftpb.MergeShardsResponse, error)
	OnUnsplit      func(*kiloraftpb.UnsplitShardsRequest) (*kiloraftpb.UnsplitShardsResponse, error)
	OnDrain        func(*kiloraftpb.DrainNodeRequest) (*kiloraftpb.OperationResponse, error)
	OnDecommission func(*kiloraftpb.DecommissionNodeRequest) (*kiloraftpb.OperationResponse, error)
	OnCancel       func(*kiloraftpb.CancelOperationRequest) (*kiloraftpb.OperationResponse, error)
	OnOperations   func(*kiloraftpb.ListOperationsRequest) (*kiloraftpb.ListOperationsResponse, error)
	OnExplain      func(*kiloraftpb.ExplainPlacementRequest) (*kiloraftpb.ExplainPlacementResponse, error)
	OnCheckShard   func(*kiloraftpb.CheckShardRequest) (*kiloraftpb.CheckShardResponse, error)
	OnFinalize     func(*kiloraftpb.FinalizeUpgradeRequest) (*kiloraftpb.FinalizeUpgradeResponse, error)
}

// answer returns the response to a request. For a method without a function it asks unimplemented.
func (f *Cluster) answer(ctx context.Context, request any, unimplemented grpc.UnaryHandler) (any, error) {
	switch q := request.(type) {
	case *kiloraftpb.InfoRequest:
		return &kiloraftpb.InfoResponse{ClusterId: []byte{1, 15: 1 + f.ID}, NodeId: f.Node, // as the fake store's
			NewestClusterVersion: uint32(cmp.Or(f.Newest, clusterversion.Newest))}, nil
	case *kiloraftpb.StatusRequest:
		if f.OnStatus != nil {
			return f.OnStatus()
		}
		r := proto.CloneOf(f.Status)
		if q.Shards {
			r.ShardInfos = f.Shards
		}
		return r, nil
	case *kiloraftpb.ListSettingsRequest:
		if f.OnSettings != nil {
			return f.OnSettings()
		}
		return &kiloraftpb.ListSettingsResponse{Settings: f.Settings}, nil
	case *kiloraftpb.ListNodesRequest:
		if f.OnListNodes != nil {
			return f.OnListNodes()
		}
		return &kiloraftpb.ListNodesResponse{Nodes: f.Nodes}, nil
	case *kiloraftpb.CallersRequest:
		return &kiloraftpb.CallersResponse{WindowSeconds: max(q.Seconds, 20), Callers: f.Callers}, nil
	case *kiloraftpb.InitRequest:
		return f.OnInit(q)
	case *kiloraftpb.ListShardsRequest:
		if f.OnListShards != nil {
			return f.OnListShards(q)
		}
		other := func(s *kiloraftpb.ShardInfo) bool { return q.Id != 0 && q.Id != s.Descriptor_.Id }
		return &kiloraftpb.ListShardsResponse{Shards: slices.DeleteFunc(slices.Clone(f.Shards), other)}, nil
	case *kiloraftpb.TransferLeaderRequest:
		return f.OnTransfer(q)
	case *kiloraftpb.SetSettingRequest:
		return f.OnSetSetting(q)
	case *kiloraftpb.ListLimitsRequest:
		return &kiloraftpb.ListLimitsResponse{Limits: f.Limits}, nil
	case *kiloraftpb.SetLimitRequest:
		return f.OnSetLimit(q)
	case *kiloraftpb.RemoveLimitRequest:
		return f.OnRemoveLimit(q)
	case *kiloraftpb.InspectKeyRequest:
		return f.OnInspectKey(q)
	case *kiloraftpb.UsageRequest:
		return f.OnUsage(q)
	case *kiloraftpb.ChangeReplicasRequest:
		return f.OnChange(q)
	case *kiloraftpb.ScatterShardsRequest:
		return f.OnScatter(q)
	case *kiloraftpb.PrefixRequest:
		if f.OnPrefix != nil {
			return f.OnPrefix(q)
		}
	case *kiloraftpb.SplitShardRequest:
		return f.OnSplit(q)
	case *kiloraftpb.MergeShardsRequest:
		return f.OnMerge(q)
	case *kiloraftpb.UnsplitShardsRequest:
		return f.OnUnsplit(q)
	case *kiloraftpb.DrainNodeRequest:
		return f.OnDrain(q)
	case *kiloraftpb.DecommissionNodeRequest:
		return f.OnDecommission(q)
	case *kiloraftpb.CancelOperationRequest:
		return f.OnCancel(q)
	case *kiloraftpb.ListOperationsRequest:
		return f.OnOperations(q)
	case *kiloraftpb.ExplainPlacementRequest:
		return f.OnExplain(q)
	case *kiloraftpb.CheckShardRequest:
		return f.OnCheckShard(q)
	case *kiloraftpb.FinalizeUpgradeRequest:
		return f.OnFinalize(q)
	}
	return unimplemented(ctx, request)
}

// Listen returns a server of f, and the listener to serve it on. With a certsDir it speaks TLS, as a node.
func (f *Cluster) Listen(address, certsDir string) (*grpc.Server, net.Listener, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, nil, err
	}
	options := append(api.ServerOptions(), grpc.ChainUnaryInterceptor(func(ctx context.Context, q any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		r, err := f.answer(ctx, q, next)
		return r, api.Status(err)
	}))
	if certsDir != "" {
		log := slog.New(slog.DiscardHandler)
		source, err := certs.OpenNode(certsDir, "127.0.0.1", log)
		if err != nil {
			return nil, nil, errors.Join(err, l.Close())
		}
		l, options = source.ListenGRPC(l, nil, log), append(options, grpc.Creds(source.ServerCredentials()))
	}
	s := grpc.NewServer(options...)
	kiloraftpb.RegisterClusterServer(s, kiloraftpb.UnimplementedClusterServer{})
	kiloraftpb.RegisterDiagnosisServer(s, kiloraftpb.UnimplementedDiagnosisServer{})
	kiloraftpb.RegisterAdminServer(s, kiloraftpb.UnimplementedAdminServer{})
	return s, l, nil
}

// Serve serves f on a loopback port until the test ends.
func Serve(t *testing.T, f *Cluster) (address string) { return ServeTLS(t, "", f) }

// ServeTLS is Serve with the certificates of a node in certsDir.
func ServeTLS(t *testing.T, certsDir string, f *Cluster) (address string) {
	s, l, err := f.Listen("127.0.0.1:0", certsDir)
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(l) })
	t.Cleanup(serving.Wait)
	t.Cleanup(s.Stop)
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
