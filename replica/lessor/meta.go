package lessor

import (
	"slices"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// Meta is this node's replica of the meta shard.
type Meta interface {
	// Leadership returns what the replica knows of the leader.
	Leadership() raftgroup.Leadership
	// Recovered reports whether the replica is the only voter of a shard that was recovered from a minority.
	Recovered() bool
	// Execute carries out a command. A write is proposed in the given term, or never. done is called once. The
	// result's slices are valid only during done.
	Execute(term uint64, c *shard.Command, done func(shard.Result, error))
}

// MetaIn returns the replica of the meta shard in a node's store, if there is one.
func MetaIn(s *replica.Store) (Meta, bool) {
	r, ok := s.Replica(shard.MetaID)
	return metaReplica{r, s}, ok
}

type metaReplica struct {
	*replica.Replica
	store *replica.Store
}

func (m metaReplica) Recovered() bool {
	state, ok := m.State()
	return ok && recoveredAlone(&state.Descriptor, m.Self())
}

func recoveredAlone(d *shard.Descriptor, self shard.ReplicaID) bool {
	return d.WasRecovered() && !slices.ContainsFunc(d.Replicas, func(r shard.Replica) bool { return r.ID != self && r.Role != shard.Learner })
}

func (m metaReplica) Execute(term uint64, c *shard.Command, done func(shard.Result, error)) {
	state, _ := m.State() // without a state the command is refused
	m.store.ExecuteTrusted(shard.Request{
		Target:  shard.Target{Shard: shard.MetaID, EpochVersion: state.Descriptor.Epoch.Version, Replica: m.Self(), Term: term},
		Command: shard.AppendCommand(nil, c),
	}, func(p shard.Response) { done(p.Result, p.Err) })
}
