package replica

import (
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// RevisionOracle allocates revisions on the node whose replica leads the meta shard;
// revision.Oracle is one.
type RevisionOracle interface {
	// Serve carries out a KindAllocate, KindCompact or KindAdvanceRevision that has passed its Check. Allocated
	// revisions are consecutive and end at Newest. They are larger than every revision that was allocated in
	// the cluster before the call.
	//
	// done is called once, perhaps before Serve returns. It gets an error if this node does
	// not lead the meta shard.
	Serve(c shard.Command, done func(shard.Revisions, error))
}

// serveRevisions passes a command on to the oracle. It takes nothing from the budget for reads:
// the oracle bounds its waiting requests, and all writes of the cluster depend on it.
func (s *Store) serveRevisions(r *Replica, id uint64, c *shard.Command, reply func(shard.Response)) {
	if r.shardID != shard.MetaID {
		s.fail(id, &shard.InvalidError{Field: "command", Reason: "is for the meta shard"}, reply)
		return
	}
	n := c.Limit
	s.cfg.Oracle.Serve(*c, func(revisions shard.Revisions, err error) {
		p := shard.Response{ID: id}
		if err != nil {
			p.Err = r.withAddress(err)
			s.stats.failed(p.Err)
		} else {
			p.Result = revisions.Result(n)
		}
		reply(p)
	})
}

// confirmation is a read that returns only whether this replica led.
type confirmation struct {
	need rollcall.Need
	done func(term uint64, err error)
}

var _ rollcall.Read = (*confirmation)(nil)

// Need implements rollcall.Read.
func (c *confirmation) Need() rollcall.Need { return c.need }

// ConfirmLeadershipFor calls done with the term in which this replica led at some moment after the call, or with a
// NotLeaderError or ErrUnavailable. It costs one roll call, which all confirmations and reads that wait on the node
// share, unless need accepts less. done is called once, on the group's turn, unless an error is returned.
func (r *Replica) ConfirmLeadershipFor(need rollcall.Need, done func(term uint64, err error)) error {
	if err := r.group.Confirm(&confirmation{need, done}); err != nil {
		return r.withAddress(err)
	}
	return nil
}

// answerConfirmations answers the confirmations among what the group has confirmed, and
// returns the reads. LeaderChanged was called with the group's term before.
func (m stateMachine) answerConfirmations(confirmed []raftgroup.ReadRequest, err error) (reads []raftgroup.ReadRequest) {
	reads = confirmed[:0]
	for _, x := range confirmed {
		if c, ok := x.(*confirmation); ok {
			c.done(m.leadership.Load().Term, err)
		} else if rd := x.(*read); rd.command.Kind == shard.KindWatch { // closes a feed, and needs no view
			rd.finish(shard.Response{Err: err})
		} else {
			reads = append(reads, x)
		}
	}
	return reads
}
