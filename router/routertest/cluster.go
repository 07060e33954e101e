package routertest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Cluster simulates the nodes of a cluster as clients see them. It checks targets and answers as
// nodes do, and keeps the versions of all keys in one map. Nothing is replicated. Its methods are
// safe for concurrent use; its fields are set before use, or within Change.
type Cluster struct {
	ID    shard.ClusterID
	Nodes int // their IDs are 1 to Nodes
	// Removed nodes are not part of the cluster any more.
	Removed map[shard.NodeID]bool

	// Address returns the address of a node; nil: "node-1" and so on.
	Address func(shard.NodeID) string
	// Answer, if it returns true, answers a request in place of the node. It is called with the
	// lock held.
	Answer func(node shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool)
	// NoHints leaves descriptors and leaders out of errors.
	NoHints bool
	// Version is the cluster version that the nodes name; 0: the newest.
	Version clusterversion.Version
	// GCThreshold of all shards: older versions count as removed.
	GCThreshold shard.Revision
	// Lagging nodes have followers that are too far behind to serve reads.
	Lagging map[shard.NodeID]bool

	mu       sync.Mutex
	shards   []*Shard
	keys     []string // sorted; also of those without a value any more
	values   map[string][]version
	revision shard.Revision // the last one that was allocated
	executed map[shard.OpID]int
	commands int
	leases   map[shard.LeaseID]lease
	newest   map[sessionOnNode]uint64 // number of the newest stream
}

// Shard is a shard of a Cluster, with its leader.
type Shard struct {
	Descriptor shard.Descriptor
	Leader     shard.ReplicaID // 0: none
	Term       uint64
}

// NewCluster returns a cluster with the meta shard and count user shards, which divide the keys
// evenly by their first two bytes. Each shard has replicas on three nodes. The directory is up to
// date.
func NewCluster(id byte, nodes, count int) *Cluster {
	c := &Cluster{ID: shard.ClusterID{id, 15: 1}, Nodes: nodes, values: map[string][]version{}, executed: map[shard.OpID]int{}, revision: shard.InitialRevision, newest: map[sessionOnNode]uint64{}}
	c.leases = map[shard.LeaseID]lease{}
	c.shards = append(c.shards, c.newShard(shard.MetaID, shard.SystemSpan()))
	for i := range count {
		span := shard.UserSpan()
		if i > 0 {
			span.Start = splitKey(i, count)
		}
		if i < count-1 {
			span.End = splitKey(i+1, count)
		}
		c.shards = append(c.shards, c.newShard(shard.ID(i+2), span))
	}
	c.Publish()
	return c
}

func splitKey(i, count int) []byte {
	return shard.UserKey(binary.BigEndian.AppendUint16(nil, uint16(i*65536/count)))
}

func (c *Cluster) newShard(id shard.ID, span shard.Span) *Shard {
	d := shard.Descriptor{ID: id, Span: span, Epoch: shard.Epoch{Version: 1, ConfVersion: 1}, NextReplica: 1}
	for r := range min(3, c.Nodes) {
		d.Replicas = append(d.Replicas, shard.Replica{ID: d.NextReplica, Node: shard.NodeID((int(id)+r)%c.Nodes + 1), Role: shard.Voter})
		d.NextReplica++
	}
	return &Shard{Descriptor: d, Leader: 1, Term: 6}
}

// AddressOf returns the address of a node.
func (c *Cluster) AddressOf(n shard.NodeID) string {
	if c.Address != nil {
		return c.Address(n)
	}
	return fmt.Sprintf("node-%d", n)
}

// Info returns what a node says at first contact.
func (c *Cluster) Info(n shard.NodeID) router.Info {
	c.mu.Lock()
	defer c.mu.Unlock()
	info := router.Info{Cluster: c.ID, Node: n, Meta: c.shards[0].Descriptor, Nodes: map[shard.NodeID]string{}}
	info.Active = cmp.Or(c.Version, clusterversion.Newest)
	if m, ok := info.Meta.Replica(c.shards[0].Leader); ok {
		info.MetaLeader = m.Node
	}
	for i := range c.Nodes {
		if id := shard.NodeID(i + 1); !c.Removed[id] {
			info.Nodes[id] = c.AddressOf(id)
		}
	}
	return info
}

// Handshake returns the server handshake of a node.
func (c *Cluster) Handshake(n shard.NodeID) shard.ServerHandshake {
	c.mu.Lock()
	defer c.mu.Unlock()
	return shard.ServerHandshake{Cluster: c.ID, Node: n, Incarnation: 1, NewestRevision: c.revision}
}

// Change calls f, which may change the cluster, with the lock held.
func (c *Cluster) Change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// Shards returns all shards in order of their spans, the meta shard first. They are changed within
// Change.
func (c *Cluster) Shards() []*Shard { return c.shards }

// ShardOf returns the shard that holds a full key.
func (c *Cluster) ShardOf(key []byte) *Shard {
	for _, s := range c.shards {
		if s.Descriptor.Span.Contains(key) {
			return s
		}
	}
	return nil
}

// Lead gives the shard another leader, in the next term.
func (s *Shard) Lead(r shard.ReplicaID) {
	s.Leader = r
	s.Term++
}

// Split splits the shard that holds a full key at that key. The directory is not updated.
func (c *Cluster) Split(key []byte) {
	c.Change(func() {
		parent := c.ShardOf(key)
		child := &Shard{Descriptor: parent.Descriptor.Clone(), Leader: parent.Leader, Term: 6}
		child.Descriptor.ID = shard.ID(len(c.shards) + 1)
		child.Descriptor.Span.Start = key
		d := parent.Descriptor.Clone()
		d.Span.End = key
		d.Epoch.Version++
		child.Descriptor.Epoch = d.Epoch
		parent.Descriptor = d
		c.shards = slices.Insert(c.shards, slices.Index(c.shards, parent)+1, child)
	})
}

// Publish brings the directory up to date.
func (c *Cluster) Publish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.shards {
		e := router.DirectoryRecord{Descriptor: s.Descriptor}
		if m, ok := s.Descriptor.Replica(s.Leader); ok {
			e.Leader = shard.LeaderHint{Replica: m.ID, Node: m.Node, Term: s.Term}
		}
		c.put(string(router.DirectoryKey(s.Descriptor.Span.Start)), version{bytes: router.AppendDirectoryRecord(nil, &e)})
	}
}

// Executed returns how often each write took effect, by its ID.
func (c *Cluster) Executed() map[shard.OpID]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := map[shard.OpID]int{}
	for id, n := range c.executed {
		m[id] = n
	}
	return m
}

// Commands returns the number of executed commands, reads included.
func (c *Cluster) Commands() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.commands
}

// Execute answers one request to a node.
func (c *Cluster) Execute(n shard.NodeID, q *shard.Request) shard.Response {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.answer(n, q)
}

func (c *Cluster) answer(n shard.NodeID, q *shard.Request) shard.Response {
	var cmd shard.Command
	if err := shard.DecodeCommand(q.Command, &cmd); err != nil {
		return shard.Response{ID: q.ID, Err: err}
	}
	if c.Answer != nil {
		if p, ok := c.Answer(n, q, &cmd); ok {
			p.ID = q.ID
			return p
		}
	}
	err := c.check(n, q.Target, &cmd)
	var res shard.Result
	if err == nil {
		res, err = c.execute(&cmd)
	}
	return shard.Response{ID: q.ID, Result: res, Err: err}
}

// check returns the error with which a node refuses a command.
func (c *Cluster) check(n shard.NodeID, t shard.Target, cmd *shard.Command) error {
	if err := cmd.Check(); err != nil {
		return err
	}
	wanted := shard.Span{Start: cmd.RoutingKey(), End: append(bytes.Clone(cmd.RoutingKey()), 0)}
	if cmd.Stale && cmd.Kind == shard.KindScan { // its range is not cut to the shard
		c.cutToShard(t.Shard, cmd)
	}
	if cmd.Kind.IsRange() {
		wanted = shard.Span{Start: cmd.Start, End: cmd.End}
	}
	var s *Shard
	for _, other := range c.shards {
		if other.Descriptor.ID == t.Shard {
			s = other
		}
	}
	if s == nil || s.Descriptor.Epoch.Version != t.EpochVersion || !s.Descriptor.Span.Covers(wanted) {
		return c.wrongShard(s, t.Shard, wanted)
	}
	own, here := s.Descriptor.ReplicaOn(n)
	if !here {
		return c.wrongShard(s, t.Shard, wanted)
	}
	anywhere := cmd.AnyReplica && !c.Lagging[n]
	if !(own.ID == s.Leader || anywhere) || own.ID != t.Replica || cmd.Kind.IsWrite() && t.Term != s.Term {
		e := &shard.NotLeaderError{Shard: t.Shard}
		if !c.NoHints {
			e.Leader = c.hint(s)
		}
		return e
	}
	switch {
	case cmd.Revision > c.revision:
		return shard.ErrFutureRevision
	case cmd.Revision != 0 && cmd.Revision < c.GCThreshold, slices.ContainsFunc(cmd.Compares, c.isCompacted):
		return shard.ErrCompacted
	}
	return nil
}

func (c *Cluster) cutToShard(id shard.ID, cmd *shard.Command) {
	for _, s := range c.shards {
		if span := s.Descriptor.Span; s.Descriptor.ID == id && cmd.Reverse {
			cmd.Start = shard.MaxKey(cmd.Start, span.Start)
		} else if s.Descriptor.ID == id {
			cmd.End = shard.MinKey(cmd.End, span.End)
		}
	}
}

// isCompacted reports whether a compare needs versions that may have been removed.
func (c *Cluster) isCompacted(x shard.Compare) bool {
	return x.Kind == shard.CompareUnchanged && x.Revision < c.GCThreshold
}

// wrongShard describes the named shard, unless s is nil, and those that overlap a span.
func (c *Cluster) wrongShard(s *Shard, id shard.ID, wanted shard.Span) error {
	wrong := &shard.WrongShardError{Shard: id}
	for _, other := range c.shards {
		if !c.NoHints && (other == s || other.Descriptor.Span.Overlaps(wanted)) {
			wrong.Descriptors = append(wrong.Descriptors, other.Descriptor)
			wrong.Leaders = append(wrong.Leaders, c.hint(other))
		}
	}
	return wrong
}

// hint returns what a node knows of a shard's leader.
func (c *Cluster) hint(s *Shard) shard.LeaderHint {
	m, ok := s.Descriptor.Replica(s.Leader)
	if !ok {
		return shard.LeaderHint{}
	}
	return shard.LeaderHint{Replica: m.ID, Node: m.Node, Term: s.Term, Address: c.AddressOf(m.Node)}
}

// Value returns the latest value of a full key.
func (c *Cluster) Value(key []byte) ([]byte, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok := c.read(string(key), shard.MaxRevision)
	return v.bytes, ok
}
