package etcdapi

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// Member is what the services Cluster and Maintenance need from their node. Its methods are called concurrently.
type Member interface {
	// URLs returns the URLs of each node of the cluster, for the call of ctx. If linearizable, the meta shard has to answer.
	URLs(ctx context.Context, linearizable bool) (map[shard.NodeID]MemberURLs, error)
	// ReadStale reads a key from the node's own replica, at the newest revision that it has. It fails if there is none.
	ReadStale(ctx context.Context, key []byte) (client.KeyValue, client.Revision, error)
	// StoreBytes returns the size of the node's store on disk.
	StoreBytes() int64
	// StoreDir returns the folder of the store. Temporary files may be created there.
	StoreDir() string
	// CanSpareDisk reports whether temporary files may take that many more bytes.
	CanSpareDisk(bytes uint64) bool
	// ClusterSize returns about how many keys the cluster has, and their bytes with those of their newest values.
	ClusterSize(ctx context.Context) (keys, bytes uint64, err error)
	// Retention returns how long a revision stays readable at present, even if a client compacts. It does not block.
	Retention() time.Duration
}

// MemberURLs says where a node is reached.
type MemberURLs struct {
	Peer    string   // its cluster port
	Clients []string // its port of the kind that was called; none: it has no such port, or that is not known
}

// clusterService shows each node as a member that is named after the node's ID.
type clusterService struct {
	*Server
	pb.UnimplementedClusterServer
}

func (s *clusterService) MemberList(ctx context.Context, q *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	// The records of the nodes are read with retries, which outlast the timeout of one request.
	ctx, cancel := context.WithTimeout(ctx, cutOffTicks*monitorTick)
	defer cancel()
	urls, err := s.cfg.Member.URLs(ctx, q.Linearizable)
	if err != nil {
		return nil, err
	}
	r := &pb.MemberListResponse{Header: s.header(0)}
	for _, id := range slices.Sorted(maps.Keys(urls)) {
		r.Members = append(r.Members, &pb.Member{ID: s.memberID(id), Name: fmt.Sprintf("node-%d", id),
			PeerURLs: []string{urls[id].Peer}, ClientURLs: urls[id].Clients})
	}
	return r, nil
}

func (*clusterService) MemberAdd(context.Context, *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	return nil, notOffered("a node adds itself: run `kiloraft start --join ADDRESS`")
}

func (*clusterService) MemberRemove(context.Context, *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	return nil, notOffered("to remove a node, run `kiloraft node decommission N` for the member node-N")
}

func (*clusterService) MemberUpdate(context.Context, *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	return nil, notOffered("to change a node's address, restart it with `kiloraft start --advertise ADDRESS`")
}

func (*clusterService) MemberPromote(context.Context, *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	return nil, notOffered("replicas are promoted when they have caught up; `kiloraft shard list` shows them")
}

// notOffered returns the error of an RPC that Kiloraft does not have. advice says what to do instead.
func notOffered(advice string) error {
	return status.Error(codes.Unimplemented, "kiloraft: "+advice)
}
