package raftgroup

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// applyWork is what raft asked one group to apply in a round.
type applyWork struct {
	group    *Group
	entries  []*raftpb.Entry
	changes  []*raftpb.ConfChangeV2 // accepted by the machine, in order
	removed  []Member               // replicas that these changes remove
	children []splitChild
	absorbed *shard.Descriptor // of the shard that these entries merge into this one; nil if none
	advanced bool              // the applied position has moved
	err      error

	postponed []*raftpb.Entry // wait for a dry run, and are no longer in entries
	effort    Effort          // of the first of them

	// The last membership change that this replica had proposed, if one was applied.
	membershipDone func(error)
	membershipErr  error

	// Range of this group's proposals in round.applied.
	firstProposal, endProposal int
}

// appliedProposal is a proposal that gets its result once the apply batch is visible.
type appliedProposal struct {
	proposal *Proposal
	result   Result
}

// applyAll applies the committed entries of all groups of the round in one unsynced batch. Past
// the byte budget it uses more batches, but never more than one for a group. It returns false
// if the engine has failed.
func (r *round) applyAll() bool {
	h := r.worker.host
	for first := 0; first < len(r.applies); {
		b := h.engine.NewBatch()
		end := first
		for end < len(r.applies) && (end == first || int64(b.Bytes()) < h.cfg.ApplyBytesMax) {
			w := &r.applies[end]
			w.firstProposal = len(r.applied)
			w.err = w.group.apply(r, b, w)
			w.endProposal = len(r.applied)
			end++
		}
		if err := h.engine.Commit(b); err != nil {
			return false
		}
		for i := first; i < end; i++ {
			r.finishApply(&r.applies[i])
		}
		first = end
	}
	clear(r.applies)
	clear(r.applied)
	r.applies, r.applied = r.applies[:0], r.applied[:0]
	return true
}

// apply stages one group's entries in b. After an error the staged state is that of the last
// entry that could be applied whole.
func (g *Group) apply(r *round, b *storage.Batch, w *applyWork) error {
	before := g.applied
	var err error
	for i, e := range w.entries {
		if e.GetIndex() != g.applied.Index+1 {
			panic(fmt.Sprintf("raftgroup: shard %d applies entry %d after %d", g.shard, e.GetIndex(), g.applied.Index))
		}
		proposals, children, absorbed, mark := len(r.applied), len(w.children), w.absorbed, b.Savepoint()
		if err = g.applyEntry(r, b, w, e); err == errNeedsDryRun {
			w.postpone(i)
			err = nil
			break
		}
		if err != nil {
			// The batch is still committed, for the entries and groups before this entry. What
			// this entry has staged must not be part of it: the applied position stays before
			// the entry, and a restart would evaluate it on top of its own outcome.
			b.RollBack(mark)
			r.applied = r.applied[:proposals]
			g.host.releaseChildIDs(w.children[children:])
			w.children, w.absorbed = w.children[:children], absorbed
			err = fmt.Errorf("apply entry %d of term %d: %w", e.GetIndex(), e.GetTerm(), err)
			break
		}
		g.applied = Position{Index: e.GetIndex(), Term: e.GetTerm()}
	}
	if g.applied != before {
		w.advanced = true
		g.worker.journal.BeginState(b, g.log, g.neededAfter)
		g.machine.EndApply(b, g.applied)
		if err == nil {
			err = g.truncate(b, before.Index)
		}
	}
	return err
}

func (g *Group) applyEntry(r *round, b *storage.Batch, w *applyWork, e *raftpb.Entry) error {
	at := Position{Index: e.GetIndex(), Term: e.GetTerm()}
	own := g.proposals.entryAt(at)
	switch {
	case e.GetType() == raftpb.EntryConfChangeV2:
		return g.applyMembership(b, w, at, e, own)
	case e.GetType() != raftpb.EntryNormal:
		return fmt.Errorf("%w: entry of type %v", shard.ErrMalformed, e.GetType())
	case len(e.Data) == 0:
		return nil
	}
	ops, err := openEntry(e.Data)
	if err != nil {
		return err
	}
	w.effort = g.effort(e.GetIndex(), ops)
	if w.effort != Quick {
		return errNeedsDryRun
	}
	for i := 0; ops.more(); i++ {
		op, err := ops.next()
		if err != nil {
			return err
		}
		res, err := g.machine.Apply(b, at, op)
		if err != nil {
			return err
		}
		if res.Child != nil {
			if err := w.stageChild(b, res.Child); err != nil {
				return err
			}
		}
		if res.Absorbed != nil {
			if err := g.host.engine.StageMerge(b, res.Absorbed); err != nil {
				return err
			}
			w.absorbed = res.Absorbed
		}
		if own != nil {
			r.applied = append(r.applied, appliedProposal{own.proposals[i], res})
		}
	}
	return nil
}

// finishApply follows the commit of the apply batch. raft learns of it first, then the machine,
// then those who wait for an outcome.
func (r *round) finishApply(w *applyWork) {
	g := w.group
	for i, c := range w.changes {
		cs := g.raft.ApplyConfChange(c)
		if w.err == nil && i == len(w.changes)-1 {
			w.err = g.checkConfiguration(cs)
		}
	}
	g.raft.applied(w.entries)
	w.createChildren()
	if w.advanced {
		g.machine.Published()
	}
	g.host.releaseAbsorbed(w.absorbed)
	for i := w.firstProposal; i < w.endProposal; i++ {
		g.host.finishProposal(r.applied[i].proposal, r.applied[i].result, nil)
	}
	if w.membershipDone != nil {
		w.membershipDone(w.membershipErr)
	}
	g.removal.notifyMembers(w.removed)
	g.proposals.resolve()
	if !g.stopIfBroken() && w.err != nil {
		g.fail(w.err)
	}
	if len(w.postponed) > 0 && g.stopped == nil {
		g.startDryRun(w)
	}
}

// checkConfiguration compares raft's configuration with the machine's descriptor. The two are
// computed independently from the same entries.
func (g *Group) checkConfiguration(cs *raftpb.ConfState) error {
	if err := cs.Equivalent(confState(g.members())); err != nil {
		return fmt.Errorf("%w: raft's configuration is not the descriptor's: %w", shard.ErrMalformed, err)
	}
	return nil
}
