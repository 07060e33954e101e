package revision

import (
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// Meta is this node's replica of the meta shard.
type Meta interface {
	// Leadership returns what the replica knows of the leader.
	Leadership() raftgroup.Leadership
	// ConfirmLeadershipFor passes to done a term in which the replica led at some moment after the call, unless need
	// accepts less. done is called once, unless an error is returned.
	ConfirmLeadershipFor(need rollcall.Need, done func(term uint64, err error)) error
	// SwapRecord replaces the record if it equals known, by a command that is proposed in the given
	// term or never. done is called once, with the record right after the command.
	SwapRecord(term uint64, known, next Record, done func(stored Record, err error))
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

// SwapRecord implements Meta. The replica proposes the command only in the target's term.
func (m metaReplica) SwapRecord(term uint64, known, next Record, done func(stored Record, err error)) {
	state, ok := m.State()
	if !ok {
		done(Record{}, shard.ErrUnavailable)
		return
	}
	m.store.ExecuteTrusted(shard.Request{
		Target:  shard.Target{Shard: shard.MetaID, EpochVersion: state.Descriptor.Epoch.Version, Replica: m.Self(), Term: term},
		Command: shard.AppendCommand(nil, &shard.Command{Kind: shard.KindCompareAndPut, Key: RecordKey(), Expect: known.Encode(), Value: next.Encode()}),
	}, func(p shard.Response) {
		switch {
		case p.Err != nil:
			done(Record{}, p.Err)
		case p.Result.Found:
			done(next, nil)
		default:
			done(DecodeRecord(p.Result.Value))
		}
	})
}
