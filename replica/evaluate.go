package replica

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// evaluation reads what a batch returns on the state at a revision, wherever its keys are.
type evaluation struct {
	store       *Store
	batch       *shard.Command
	at          shard.Revision
	shardsMax   int
	tries       int
	window      shareWindow
	answerBytes atomic.Int64
	answers     []shareAnswer
	done        func([]shard.ShareResult, error)
}

// evaluationsMax is how often the shards of a batch are looked for, because some were split in the meantime.
const evaluationsMax = 8

func (e *evaluation) run(done func([]shard.ShareResult, error)) {
	e.done = done
	e.begin()
}

func (e *evaluation) begin() {
	e.tries++
	e.store.cfg.Shards.Locate(e.batch.Keys(), transactionTimeout, e.ask)
}

func (e *evaluation) ask(spans []shard.Span, err error) {
	if len(spans) > e.shardsMax {
		err = errTooManyShards
	}
	var shares []shard.Share
	if err == nil {
		shares, err = e.batch.Shares(spans)
	}
	if err != nil || len(spans) == 0 {
		e.done(nil, err)
		return
	}
	e.answers = make([]shareAnswer, len(spans))
	e.answerBytes.Store(0)
	for i := range e.window.open(len(spans)) {
		e.askShard(i, shares)
	}
}

// askShard sends one share, and after its answer one that waits.
func (e *evaluation) askShard(i int, shares []shard.Share) {
	share := shares[i]
	e.store.do(&shard.Command{Kind: shard.KindEvaluate, Compares: share.Compares, Then: share.Then, Else: share.Else, Revision: e.at},
		transactionTimeout, func(res shard.Result, err error) {
			e.answers[i].take(share, res, err, &e.answerBytes)
			switch waiting, last := e.window.answered(e.answers[i].err); {
			case waiting >= 0:
				e.askShard(waiting, shares)
			case last:
				e.answered()
			}
		})
}

func (e *evaluation) answered() {
	all := make([]shard.ShareResult, 0, len(e.answers))
	for i := range e.answers {
		switch err := e.answers[i].err; {
		case errors.Is(err, shard.ErrSpansShards) && e.tries < evaluationsMax:
			e.begin()
			return
		case errors.Is(err, shard.ErrSpansShards):
			e.done(nil, shard.ErrBusy) // splits are still becoming known; the caller tries again
			return
		case err != nil:
			e.done(nil, err)
			return
		}
		all = append(all, e.answers[i].result)
	}
	e.done(all, nil)
}

func allHeld(all []shard.ShareResult) bool {
	return !slices.ContainsFunc(all, func(r shard.ShareResult) bool { return !r.Held })
}

// readBatch serves a batch that can only read and lies in several shards. It is read at the newest revision, and
// nothing is locked. q.Command is kept until the reply.
func (s *Store) readBatch(r *Replica, q *shard.Request, c *shard.Command, st *Stream, reply func(shard.Response)) {
	id, batch, bytes := q.ID, *c, len(q.Command)
	if !s.readBudget.takeFor(r, c, bytes) {
		s.refuse(id, c, shard.ErrBusy, reply)
		return
	}
	s.stats.read(c)
	measured := s.measure(c, 0)
	queued := &crossShardBatch{store: s, stream: st, id: id, encoded: q.Command, decoded: &batch}
	finish := func(p shard.Response) {
		queued.leave(p.Err)
		if p.ID = id; p.Err != nil {
			s.stats.failed(p.Err)
		}
		measured.endCommand(s, 0, &batch, &p)
		reply(p)
		s.readBudget.release(bytes)
	}
	queued.run = func() { s.evaluateAtNewest(&batch, finish) }
	queued.refuse = func() { finish(shard.Response{Err: shard.ErrBusy}) }
	queued.enter(overload.CommandCost(c, bytes))
}

func (s *Store) evaluateAtNewest(batch *shard.Command, finish func(shard.Response)) {
	s.cfg.Revisions.Newest(func(newest shard.Revision, err error) {
		if err != nil {
			finish(shard.Response{Err: err})
			return
		}
		s.evaluateAt(batch, newest, finish)
	})
}

// evaluateAt reads a batch that writes nothing at a revision, wherever its keys are.
func (s *Store) evaluateAt(batch *shard.Command, at shard.Revision, finish func(shard.Response)) {
	e := &evaluation{store: s, batch: batch, at: at, shardsMax: shardsMax(batch)}
	e.run(func(all []shard.ShareResult, err error) {
		if err != nil {
			finish(shard.Response{Err: err})
			return
		}
		res := mergeShares(batch, all, allHeld(all), at)
		res.Revision = at
		var size shard.BatchSize
		size.Add(res.Results)
		if err := size.Refusal(); err != nil {
			finish(shard.Response{Err: err})
			return
		}
		finish(shard.Response{Result: res})
	})
}

// evaluateBatch reads a batch, or the share of one, from a view.
func (rd *read) evaluateBatch(v view, at shard.Revision) (res shard.Result, err error) {
	c := &rd.command
	var short *shortScanView
	if c.HasRanges() && !rd.passedDeleted {
		short = &shortScanView{view: v}
		v = short
	}
	if c.Kind == shard.KindEvaluate {
		res, err = machine.EvaluateLists(v, shard.Revision(rd.r.gcThreshold.Load()), c, at)
	} else {
		res, err = machine.EvaluateReads(v, shard.Revision(rd.r.gcThreshold.Load()), c, at)
	}
	if short != nil && short.failed {
		return shard.Result{}, errManyDeletedKeys
	}
	res.Revision = at
	return res, err
}
