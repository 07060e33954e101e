package replica

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/replica/internal/keycount"
	"github.com/kiloraft/kiloraft/shard"
)

// A page of a count ends after it has walked this many gaps or keys, so that it takes no longer than a page of rows.
const (
	pageGapsMax       = 16
	pageWalkedKeysMax = 16 << 10
)

var errIndexNotBuilt = errors.New("the count waits for a build of the index")

// count counts keys from the start of a span within the shard. resume is the start of what it has not counted, or nil.
//
// The index may be ahead of the view. That does no harm: a read at a revision is served only when its range can get no further
// change up to that revision, and the index has each change before the view does.
func (rd *read) count(v view, span shard.Span, at shard.Revision) (keys uint64, resume []byte, err error) {
	r := rd.r
	x := r.counts.Index()
	if x == nil {
		if rd.mayLeaveToLeader() && r.tracker.KeysMax() > pageWalkedKeysMax {
			return 0, nil, errIndexNotBuilt
		}
		keys, resume, err = rd.walkKeys(v, span, at, nil)
		// The child of a split has only an estimate of what was written to it.
		if least := r.store.cfg.Counts.IndexedKeysMin(); keys > least && r.shardID != shard.MetaID {
			r.group.RunOnTurn(r.openCountIndex, func(error) {})
		}
		return keys, resume, err
	}
	keys, resume, err = rd.countWithIndex(x, v, span, at)
	if mismatch := r.store.cfg.Counts.Mismatch; mismatch != nil && err == nil {
		if resume != nil {
			span.End = resume
		}
		if walked, err := walkAllKeys(v, span, at); err == nil && walked != keys && !r.seq.changed(rd.sequence) {
			mismatch(fmt.Errorf("a count differs from a walk: shard %d has %d keys in %v at revision %d, not %d", r.shardID, walked, span, at, keys))
		}
	}
	return keys, resume, err
}

// mayLeaveToLeader reports whether another replica leads. Placement prefers leaders whose indexes are complete. A stale
// read must not depend on another node.
func (rd *read) mayLeaveToLeader() bool {
	l := rd.r.leadership.Load()
	return rd.command.AnyReplica && !rd.command.Stale && l.Node != 0 && l.Leader != rd.r.replicaID
}

// awaitIndex passes a count on to the leader, or lets it wait for a build.
func (rd *read) awaitIndex() {
	if rd.mayLeaveToLeader() {
		rd.fail(rd.r.notLeader())
		return
	}
	rd.r.counts.Await(rd)
}

// FirstKey implements keycount.Waiter.
func (rd *read) FirstKey() []byte { return rd.command.Start }

// EndWait implements keycount.Waiter.
func (rd *read) EndWait(outcome keycount.Wait) { rd.buildWait = outcome }

// countWithIndex takes from the index what it has, and walks the gaps. A page waits for one build at most, and only if it could count
// nothing without it.
func (rd *read) countWithIndex(x *keycount.Index, v view, span shard.Span, at shard.Revision) (keys uint64, resume []byte, err error) {
	rest, walked := span, uint64(0)
	for gaps := 0; bytes.Compare(rest.Start, rest.End) < 0; gaps++ {
		indexed, gap := x.Count(rest, at)
		keys += indexed
		switch {
		case gap == nil:
			return keys, nil, nil
		case gaps == pageGapsMax || walked >= pageWalkedKeysMax:
			return keys, gap.Start, nil
		case gap.Unbuilt && (!bytes.Equal(gap.Start, span.Start) || rd.buildWait == keycount.WaitedTooLong):
			return keys, gap.Start, nil
		case gap.Unbuilt && rd.buildWait == keycount.NotWaited:
			return 0, nil, errIndexNotBuilt
		}
		n, resume, err := rd.walkGap(x, v, gap.Span, at)
		if err != nil || resume != nil {
			return keys + n, resume, err
		}
		keys, walked, rest.Start = keys+n, walked+n, gap.End
	}
	return keys, nil, nil
}

// walkGap is walkKeys, and lets the index keep a census of the keys.
func (rd *read) walkGap(x *keycount.Index, v view, gap shard.Span, at shard.Revision) (uint64, []byte, error) {
	t := x.BeginCensus(gap, at)
	if t == nil {
		return rd.walkKeys(v, gap, at, nil)
	}
	keys, resume, err := rd.walkKeys(v, gap, at, t.Add)
	if err != nil || rd.r.seq.changed(rd.sequence) { // the view may lack data; see serve
		x.AbandonCensus(t)
	} else {
		x.EndCensus(t, resume)
	}
	return keys, resume, err
}

// walkKeys counts one page of keys by reading them. each may be nil.
func (rd *read) walkKeys(v view, span shard.Span, at shard.Revision, each func(key []byte)) (
	keys uint64, resume []byte, err error,
) {
	keys, resume, err = v.CountEach(span, at, each)
	addTo(&rd.r.store.stats.KeysWalked, keys)
	rd.walked += keys
	return keys, resume, err
}

func walkAllKeys(v view, span shard.Span, at shard.Revision) (keys uint64, err error) {
	for span.Start != nil && err == nil {
		var n uint64
		n, span.Start, err = v.Count(span, at)
		keys += n
	}
	return keys, err
}
