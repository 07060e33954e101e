package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// info is the answer to Cluster.Info.
func (s *server) info() *pb.InfoResponse {
	r := fromIntroduction(s.node.Introduce())
	r.Incarnation = s.node.Identity().Incarnation
	if active := s.node.ClusterVersions().Active; active >= clusterversion.V15 {
		r.ActiveClusterVersion = uint32(active)
	}
	if meta, leader, ok := s.node.Meta(); ok {
		r.Meta = api.FromDescriptor(&meta)
		r.MetaLeaderNode = uint64(leader)
	}
	return r
}

func fromIntroduction(said join.Introduction) *pb.InfoResponse {
	if said.Cluster.IsZero() {
		u := &pb.Uninitialized{Token: said.Token, Addresses: said.Addresses, WaitsFor: said.WaitsFor,
			InitialCluster: said.InitialCluster.Members, InitialClusterTokenDigest: said.InitialCluster.TokenDigest}
		etcd := said.InitialCluster.Etcd
		u.EtcdApplied, u.EtcdLastWrite, u.EtcdDigest = etcd.Applied, etcd.LastWrite, etcd.Digest
		return &pb.InfoResponse{Uninitialized: u, NewestClusterVersion: uint32(said.Newest)}
	}
	return &pb.InfoResponse{ClusterId: said.Cluster[:], NodeId: uint64(said.Node), Nodes: fromNodeAddresses(said.Nodes), NewestClusterVersion: uint32(said.Newest)}
}

func toIntroduction(r *pb.InfoResponse) (join.Introduction, error) {
	newest := api.ToClusterVersion(r.NewestClusterVersion)
	if u := r.Uninitialized; u != nil {
		etcd := member.EtcdState{Applied: u.EtcdApplied, LastWrite: u.EtcdLastWrite, Digest: u.EtcdDigest}
		return join.Introduction{Token: u.Token, Addresses: u.Addresses, WaitsFor: u.WaitsFor, Newest: newest,
			InitialCluster: join.InitialCluster{Members: u.InitialCluster, TokenDigest: u.InitialClusterTokenDigest,
				Etcd: etcd}}, nil
	}
	cluster, err := api.ToClusterID(r.ClusterId)
	return join.Introduction{Cluster: cluster, Node: shard.NodeID(r.NodeId), Nodes: toNodeAddresses(r.Nodes), Newest: newest}, err
}

// answerWithoutNode answers probes, and the peers that ask who this node is, until stop is called.
func (s *server) answerWithoutNode(id storage.Identity, waitsFor string) (stop func()) {
	refusal := status.Error(codes.Unavailable, "the node does not serve its cluster yet; it waits for "+waitsFor)
	served, control := newWaitingRPC(s.security, func() error { return refusal })
	said := join.Introduction{Cluster: id.Cluster, Node: id.Node, Newest: clusterversion.Newest}
	pb.RegisterClusterServer(control, undecidedNode{said: said})
	return serveWithoutNode(s, served, control)
}

// undecidedNode has an identity, and does not know yet whether it may run.
type undecidedNode struct {
	pb.UnimplementedClusterServer
	said join.Introduction
}

func (u undecidedNode) Info(context.Context, *pb.InfoRequest) (*pb.InfoResponse, error) {
	return fromIntroduction(u.said), nil
}

// isUndecided reports whether a node with an identity is an undecidedNode. One that runs names at least its own address.
func isUndecided(said join.Introduction) bool { return len(said.Nodes) == 0 }

func fromNodeAddresses(m map[shard.NodeID]storage.NodeAddress) []*pb.NodeAddress {
	var out []*pb.NodeAddress
	for id, a := range m {
		out = append(out, &pb.NodeAddress{NodeId: uint64(id), Address: a.Address, Incarnation: a.Incarnation})
	}
	return out
}

func toNodeAddresses(list []*pb.NodeAddress) map[shard.NodeID]storage.NodeAddress {
	m := make(map[shard.NodeID]storage.NodeAddress, len(list))
	for _, n := range list {
		m[shard.NodeID(n.NodeId)] = storage.NodeAddress{Address: n.Address, Incarnation: n.Incarnation}
	}
	return m
}

// addressesToCheck returns the addresses for sameCluster. If --join names only nodes that the store knows, another
// cluster there means that an address was reused, rather than that the flag is wrong. Then all known nodes count.
func addressesToCheck(join []string, known map[shard.NodeID]storage.NodeAddress, self string) []string {
	var all []string
	for _, a := range known {
		all = append(all, a.Address)
	}
	isSelf := func(address string) bool { return address == self } // it does not answer yet
	join = slices.DeleteFunc(slices.Clone(join), isSelf)
	if len(join) == 0 || slices.ContainsFunc(join, func(a string) bool { return !slices.Contains(all, a) }) {
		return join
	}
	return slices.DeleteFunc(all, isSelf)
}

// sameCluster returns an error if the store belongs to another cluster than the nodes at the
// addresses, which are those of other nodes. One node of the right cluster among them is enough. So
// is one that does not answer: after a power failure the nodes of the right cluster are all silent
// until one of them starts.
func sameCluster(peers join.Introducer, store string, own shard.ClusterID, addresses []string) error {
	type answer struct {
		join.Introduction
		address string
		err     error
	}
	answers := make(chan answer, len(addresses))
	for _, address := range addresses {
		peers.Introduce(address, clusterCheckTimeout, func(said join.Introduction, err error) { answers <- answer{said, address, err} })
	}
	var foreign error
	for range addresses {
		switch a := <-answers; {
		case a.err != nil || a.Cluster == own:
			return nil
		case !a.Cluster.IsZero():
			foreign = fmt.Errorf("store %s belongs to cluster %v, but %s is cluster %v; use another --store, or --join the right cluster", store, own, a.address, a.Cluster)
		}
	}
	return foreign
}

// clusterCheckTimeout bounds sameCluster.
const clusterCheckTimeout = 2 * time.Second

// logRefusingNodes asks each known node once who it is, and logs those that this one cannot work with. The
// transport learns no reason from a node that does not know its protocol.
func (s *server) logRefusingNodes() {
	for id, address := range s.node.Addresses() {
		if id == s.identity.Node {
			continue
		}
		s.peers.Introduce(address, clusterCheckTimeout, func(_ join.Introduction, err error) {
			if denied := (*shard.DeniedError)(nil); errors.As(err, &denied) {
				s.log.Error("this node cannot work with a peer", "peer", uint64(id), "address", address, "err", err)
			}
		})
	}
}
