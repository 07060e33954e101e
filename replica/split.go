package replica

import (
	"fmt"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/internal/maintenance"
	"github.com/kiloraft/kiloraft/shard"
)

// Split splits the shard at the keys of q if this replica leads it. done is called exactly once,
// perhaps before the call returns: with the descriptors of the parent and of the children, in order of
// key, once all splits are applied here, else with
//   - a NotLeaderError,
//   - the applied descriptor's refusal of q: a WrongShardError, which carries that descriptor, if
//     q is for another epoch, an InvalidError, or a NotReadyError: for example, a transaction over several
//     shards has not ended within a second, or the shard is sweeping,
//   - an error that wraps ErrDropped while another change is under way,
//   - ErrUndetermined.
//
// After an error the shard may have been split at some of the keys, the largest ones.
func (r *Replica) Split(q shard.SplitRequest, done func(after []shard.Descriptor, err error)) {
	l, d := r.leadership.Load(), r.descriptor.Load()
	if !l.Leading || d == nil {
		done(nil, r.notLeader())
		return
	}
	splits, after, err := q.Splits(d)
	if err != nil {
		done(nil, err)
		return
	}
	shares, err := r.tracker.ChildShares(q.Keys)
	if err != nil {
		done(nil, &shard.InternalError{Reason: "estimating the data of the new shards: " + err.Error()})
		return
	}
	// One change at a time: if a split and a membership change were in the log, the second would
	// be refused when it is applied, because the first changes the epoch.
	if !r.changeInFlight.CompareAndSwap(false, true) {
		done(nil, fmt.Errorf("%w: a membership change, a split or a merge is under way", shard.ErrDropped))
		return
	}
	r.withoutTransactions(func(ended func(error)) {
		p := splitProposals{r: r, done: ended}
		p.propose(l.Term, splits, shares)
	}, func(err error) {
		r.changeInFlight.Store(false)
		if err != nil {
			done(nil, r.withAddress(err))
			return
		}
		done(after, nil)
	})
}

// splitProposals are the proposals of one SplitRequest. They end on the group's turn, perhaps while
// later ones are still being made.
type splitProposals struct {
	r       *Replica
	pending atomic.Int64
	failure atomic.Pointer[error] // of the first that failed
	done    func(error)
}

// propose proposes the splits in order. If one fails the later ones are refused, because each names
// the epoch that the one before it leaves. shares are those of the children, in order of key.
func (p *splitProposals) propose(term uint64, splits []shard.Split, shares []float64) {
	p.pending.Store(int64(len(splits)))
	keys, bytes := p.r.Estimate()
	for i, s := range splits {
		share := shares[len(shares)-1-i]
		c := shard.Command{Kind: shard.KindSplit, Key: s.Key, Child: s.Child, ConfVersion: s.Epoch.ConfVersion, Mergeable: s.Mergeable,
			ChildKeys: uint64(float64(keys) * share), ChildBytes: uint64(float64(bytes) * share)}
		if p.r.counts.Index() != nil { // a share may be far too low, so the child needs an index, too
			c.ChildKeys = max(c.ChildKeys, p.r.store.cfg.Counts.IndexedKeysMin())
			c.ChildBytes = max(c.ChildBytes, min(bytes, maintenance.IndexedBytesMin))
		}
		p.r.proposeInternal(term, s.Epoch.Version, &c, func(res raftgroup.Result, err error) {
			if err == nil {
				err = res.Err
			}
			p.ended(err)
		})
	}
}

func (p *splitProposals) ended(err error) {
	if err != nil {
		p.failure.CompareAndSwap(nil, &err)
	}
	if p.pending.Add(-1) > 0 {
		return
	}
	if failure := p.failure.Load(); failure != nil {
		p.done(*failure)
		return
	}
	p.done(nil)
}

// childrenCreated is called after a batch in which the shard was split, during the write of the
// seqlock. Once the parent's new descriptor is published, no replica here covers the children's
// spans until their own replicas are initialized. So the spans are reserved first.
func (m stateMachine) childrenCreated() {
	for _, child := range m.children {
		m.store.reserveChildSpan(child)
	}
	if len(m.children) > 0 {
		m.tracker.ChildrenCreated(m.children)
	}
	m.children = nil
}

// Covers is the raft host's Config.Covers.
func (s *Store) Covers(id shard.ID, key []byte) bool {
	r := s.replicas.covering(&shard.Command{Kind: shard.KindGet, Key: key})
	return r != nil && r.shardID != id
}
