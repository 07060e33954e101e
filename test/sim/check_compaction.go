package sim

import (
	"errors"

	"github.com/kiloraft/kiloraft/replica/revision"
	"github.com/kiloraft/kiloraft/shard"
)

// compactionLog is what the meta shard's log and its leaders have said about the newest and the compacted revision.
type compactionLog struct {
	record   revision.Record // the last one that any replica has applied
	index    uint64          // of its entry
	answered shard.Revisions // the largest that any client knows
	advanced shard.Revision  // the largest advance that was sent; revisions below it may be refused at once
	// requested is the largest compaction that a client has sent. Clients may be refused below it at once.
	requested shard.Revision
}

// checkRevisionRecord checks a record that a replica has stored: nothing in it decreases along the log.
func (ck *Checker) checkRevisionRecord(index uint64, value []byte) {
	l := &ck.compaction
	if index < l.index {
		return
	}
	next, err := revision.DecodeRecord(value)
	if err != nil || next.Bound < l.record.Bound || next.Compacted < l.record.Compacted {
		ck.Fail("the record of revisions goes from %+v to %+v: %v", l.record, next, err)
	}
	l.record, l.index = next, index
}

// checkOracleAnswer checks the answer to a command, if the oracle serves its kind. before is what clients
// knew when it was sent.
func (ck *Checker) checkOracleAnswer(before shard.Revisions, c *shard.Command, res *shard.Result, err error) {
	l := &ck.compaction
	var got shard.Revisions
	switch {
	case c.Kind == shard.KindAllocate && err == nil:
		if got, err = res.Revisions(); err != nil || got.Newest < max(before.Newest, got.Compacted) || got.Compacted < before.Compacted {
			ck.Fail("revisions do not follow real time: %+v were known before a request that got %+v: %v", before, got, err)
		}
	case !c.Kind.Compacts():
	case errors.Is(err, shard.ErrCompacted) && errors.Is(err, shard.ErrUndetermined):
		ck.Fail("a repeated compaction to %d fails, perhaps because of its own effect", c.Revision)
	case err == nil, errors.Is(err, shard.ErrCompacted):
		got = shard.Revisions{Newest: c.Revision, Compacted: c.Revision}
	case errors.Is(err, shard.ErrFutureRevision) && c.Revision <= before.Newest:
		ck.Fail("allocated revision %d was refused as a future one", c.Revision)
	}
	if got.Newest > max(l.record.Bound, shard.InitialRevision) || got.Compacted > l.record.Compacted {
		ck.Fail("an answer with %+v is in no log, whose record is %+v", got, l.record)
	}
	l.answered = shard.Revisions{Newest: max(l.answered.Newest, got.Newest), Compacted: max(l.answered.Compacted, got.Compacted)}
}
