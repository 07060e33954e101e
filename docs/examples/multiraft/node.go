package main

import (
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

var nodeIDs = []shard.NodeID{1, 2, 3}

// node has one Pebble store, one transport, and one host that runs its groups. The groups share all three.
type node struct {
	id       shard.NodeID
	listener net.Listener
	engine   *storage.Engine
	tcp      *transport.TCP
	host     *raftgroup.Host
	stop     func()
}

// startNode starts a node with a new store in dir, and connects it with those that run already.
func (c *cluster) startNode(id shard.NodeID, dir string) (n *node, err error) {
	n, env := &node{id: id}, prod.New()
	if n.engine, err = storage.Open(storage.Config{Dir: dir, InitialVersion: clusterversion.Newest}); err != nil {
		return nil, err
	}
	if n.listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		return nil, err
	}
	if n.tcp, err = transport.NewTCP(transport.InsecureConfig(shard.ClusterID{1}, id, 1, n.engine.Gate())); err != nil {
		return nil, err
	}
	if n.host, err = raftgroup.NewHost(raftgroup.Standalone(raftgroup.Config{
		Node: id, Incarnation: 1, Env: env, Engine: n.engine, Transport: n.tcp,
		Nodes:        func() []shard.NodeID { return nodeIDs },
		RequestsSeen: c.increments.Load, // a node with active clients takes short leases, so it is replaced sooner
		NewMachine: func(_ *raftgroup.Group, s *storage.ReplicaState) (raftgroup.Machine, error) {
			return &counter{state: *s}, nil
		},
	})); err != nil {
		return nil, err
	}
	for _, peer := range c.nodes {
		n.tcp.SetAddress(peer.id, peer.listener.Addr().String())
		peer.tcp.SetAddress(id, n.listener.Addr().String())
	}
	n.tcp.Start(n.host)
	go func() {
		for conn, err := n.listener.Accept(); err == nil; conn, err = n.listener.Accept() {
			n.tcp.ServeConn(conn)
		}
	}()
	n.stop = sync.OnceFunc(func() { // it hands over no leadership, so to the others it looks like a crash
		n.listener.Close()
		n.tcp.Close()
		n.host.Close()
		env.Close()
		n.engine.Close()
	})
	return n, errors.Join(n.bootstrap(), n.host.Load())
}

// Counter i is a shard with one key. The first ID belongs to Kiloraft's meta shard, which this cluster lacks.
func shardOf(i int) shard.ID { return shard.MetaID + 1 + shard.ID(i) }
func keyOf(i int) []byte     { return shard.UserKey(fmt.Appendf(nil, "counter/%04d", i)) }

// bootstrap writes the node's replica of each shard, for Host.Load to start. All nodes write the same descriptors.
func (n *node) bootstrap() error {
	voters := []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}, {ID: 2, Node: 2, Role: shard.Voter},
		{ID: 3, Node: 3, Role: shard.Voter}}
	b := n.engine.NewBatch()
	for i := range counters {
		b.PutInitialReplica(shard.ReplicaID(n.id), &storage.ReplicaState{Descriptor: shard.Descriptor{
			ID: shardOf(i), Span: shard.Span{Start: keyOf(i), End: keyOf(i + 1)},
			Epoch: shard.Epoch{Version: 1, ConfVersion: 1}, Replicas: voters, NextReplica: 4,
		}})
	}
	return n.engine.Commit(b)
}

// counter is the state machine of one replica. The host calls it on a worker that many groups share, so it never
// blocks. It does not write to disk either, but adds to a batch that these groups share too.
type counter struct{ state storage.ReplicaState }

// Apply applies an increment. The store keeps versions, and the n-th increment writes the number n at revision n.
func (c *counter) Apply(b *storage.Batch, _ raftgroup.Position, _ []byte) (raftgroup.Result, error) {
	c.state.LastRevision++
	key, n := c.state.Descriptor.Span.Start, c.state.LastRevision
	b.PutVersion(key, n, storage.VersionHeader{}, fmt.Appendf(nil, "%d", n))
	return raftgroup.Result{Revision: n}, nil
}

// EndApply puts the applied index into the same batch as the data, so that no crash makes an increment count twice.
func (c *counter) EndApply(b *storage.Batch, at raftgroup.Position) {
	c.state.Applied, c.state.AppliedTerm = at.Index, at.Term
	b.PutReplicaState(c.state.Descriptor.ID, &c.state)
}

func (c *counter) Applied() raftgroup.Position {
	return raftgroup.Position{Index: c.state.Applied, Term: c.state.AppliedTerm}
}

// Confirmed gets back what clients have passed to Group.Read, and tells them whether they may read the store now.
func (c *counter) Confirmed(reads []raftgroup.ReadRequest, err error) {
	for _, done := range reads {
		done.(chan error) <- err
	}
}

// The rest of raftgroup.Machine is trivial here, because increments are quick, replicas never move, and logs stay too
// short for snapshots. Package replica has the state machine of a real shard.

func (c *counter) Descriptor() *shard.Descriptor      { return &c.state.Descriptor }
func (c *counter) MayWait([]byte) bool                { return true }
func (c *counter) Effort([]byte) raftgroup.Effort     { return raftgroup.Quick }
func (c *counter) NewDryRun() raftgroup.DryRun        { return nil }
func (c *counter) Published()                         {}
func (c *counter) LeaderChanged(raftgroup.Leadership) {}
func (c *counter) InstallBegin()                      {}
func (c *counter) InstallEnd(*storage.ReplicaState)   {}
func (c *counter) Stopped(error)                      {}
func (c *counter) Removed()                           {}
func (c *counter) ApplyMembership(*storage.Batch, raftgroup.Position, []byte) (bool, raftgroup.Result, error) {
	return false, raftgroup.Result{}, errors.ErrUnsupported
}
