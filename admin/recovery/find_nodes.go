package recovery

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/shard"
)

// A recovery gives up what lost nodes have. So they are searched for first, wherever they may be:
// a node that was started with another address is as alive as before, and its last known address
// is silent. The search begins at the addresses of the store's address book and at those that the
// operator names. Each node of the cluster that answers adds the addresses that it knows.
//
// The identity decides who answers, not the address. If nothing answers for a lost node, that
// proves nothing: only the operator can know that its disk is gone.

const (
	// findAnswerTimeout bounds the answer of one address.
	findAnswerTimeout = 2 * time.Second
	// findWavesMax bounds how often answers may lead to more addresses.
	findWavesMax = 4
)

// FindNodes searches for nodes of the store's cluster. addresses are more places to begin at.
func (o *Offline) FindNodes(ctx context.Context, nodes []shard.NodeID, addresses []string, creds credentials.TransportCredentials) (NodeSearch, error) {
	self, err := o.Identity()
	if err != nil {
		return NodeSearch{}, err
	}
	book, err := node.OpenAddressBook(o.engine)
	if err != nil {
		return NodeSearch{}, err
	}
	known := book.Addresses()
	s := newNodeSearch(self.Cluster, creds, known, addresses)
	s.run(ctx)
	return s.result(nodes, known), nil
}

// nodeSearch collects what answers at which address.
type nodeSearch struct {
	cluster shard.ClusterID
	creds   credentials.TransportCredentials
	owners  map[string]shard.NodeID // all addresses, with the node that was last known there; 0: unknown
	answers map[string]answer       // by address
}

func newNodeSearch(cluster shard.ClusterID, creds credentials.TransportCredentials, known map[shard.NodeID]string, more []string) *nodeSearch {
	s := &nodeSearch{cluster: cluster, creds: creds, owners: make(map[string]shard.NodeID), answers: make(map[string]answer)}
	for _, address := range more {
		s.owners[address] = 0
	}
	for id, address := range known {
		s.owners[address] = id
	}
	return s
}

// answer is what was found at an address.
type answer struct {
	accepts bool         // a process accepts connections
	named   bool         // it has said who it is
	node    shard.NodeID // 0: not of this cluster
	nodes   []*pb.NodeAddress
}

// run asks all addresses at the same time, then those that it has learned, and so on.
func (s *nodeSearch) run(ctx context.Context) {
	for range findWavesMax {
		var mu sync.Mutex
		var asked sync.WaitGroup
		found := make(map[string]answer)
		for address := range s.owners {
			if _, ok := s.answers[address]; ok {
				continue
			}
			asked.Go(func() {
				a := s.ask(ctx, address)
				mu.Lock()
				defer mu.Unlock()
				found[address] = a
			})
		}
		asked.Wait()
		if len(found) == 0 {
			return
		}
		for address, a := range found {
			s.answers[address] = a
			for _, n := range a.nodes {
				if s.owners[n.GetAddress()] == 0 && n.GetAddress() != "" {
					s.owners[n.GetAddress()] = shard.NodeID(n.GetNodeId())
				}
			}
		}
	}
}

func (s *nodeSearch) ask(ctx context.Context, address string) (a answer) {
	ctx, cancel := context.WithTimeout(ctx, findAnswerTimeout)
	defer cancel()
	c, err := dialer.Context(ctx, address)
	if err != nil {
		return a
	}
	_ = c.Close()
	a.accepts = true
	conn, err := grpc.NewClient("passthrough:///"+address, append(dialer.Options(), grpc.WithTransportCredentials(s.creds))...)
	if err != nil {
		return a
	}
	defer conn.Close()
	r, err := pb.NewClusterClient(conn).Info(ctx, &pb.InfoRequest{})
	if err != nil {
		return a
	}
	if r.GetUninitialized() != nil { // an empty store, perhaps in place of a lost one
		a.named = true
		return a
	}
	cluster, err := api.ToClusterID(r.GetClusterId())
	if a.named = err == nil; a.named && cluster == s.cluster {
		a.node, a.nodes = shard.NodeID(r.GetNodeId()), r.GetNodes()
	}
	return a
}

// result judges the answers. last are the last known addresses of nodes.
func (s *nodeSearch) result(lost []shard.NodeID, last map[shard.NodeID]string) (r NodeSearch) {
	found := make(map[shard.NodeID]bool)
	for address, a := range s.answers {
		owner := s.owners[address]
		switch {
		case a.named && slices.Contains(lost, a.node):
			found[a.node] = true
			r.Running = append(r.Running, fmt.Sprintf("node %d runs at %s", a.node, address))
		case a.named && a.node != 0:
			r.Others = append(r.Others, address)
		case a.named: // of another cluster
		case a.accepts && slices.Contains(lost, owner):
			found[owner] = true
			r.Running = append(r.Running, fmt.Sprintf("a process at %s, where node %d was, does not say who it is", address, owner))
		case a.accepts && owner == 0:
			r.Running = append(r.Running, fmt.Sprintf("a process at %s does not say who it is", address))
		}
	}
	slices.Sort(r.Running)
	slices.Sort(r.Others)
	for _, id := range lost {
		switch {
		case found[id]:
		case last[id] == "":
			r.Silent = append(r.Silent, fmt.Sprintf("node %d", id))
		default:
			r.Silent = append(r.Silent, fmt.Sprintf("node %d (last known at %s)", id, last[id]))
		}
	}
	return r
}
