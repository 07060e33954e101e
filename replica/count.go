package replica

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/replica/internal/keycount"
	"github.com/kiloraft/kiloraft/replica/internal/maintenance"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/storage"
)

// count counts keys from the start of a span within the shard. resume is the start of what it has not counted, or nil.
//
// # The simple case
//
// A count is a scan that returns a number: it walks the keys. A small replica does just that.
//
// # What breaks
//
// Each page of a list in etcd's API reports how many keys are left. A list of 100,000 keys in pages of 500 would walk
// ten million keys for that.
//
// # The rule
//
// A replica of some size keeps an index (indexIfLarge), which follows each batch that it applies (recordCounts).
// Package keycount explains it. With segments of 2,048 keys, a count of those 100,000 keys adds up about 48 numbers,
// and walks only the two segments that its bounds cut. If keys have no segment yet, as after a split, the count waits
// for a build or goes to the leader (awaitIndex).
//
// The index may be ahead of the view. That does no harm: a read at a revision is served only when its range can get no
// further change up to that revision, and the index has each change before the view does. For example, a count at
// revision 90 leaves out the create at 92 that the index has already recorded.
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

// A page of a count ends after it has walked this many gaps or keys, so that it takes no longer than a page of rows.
const (
	pageGapsMax       = 16
	pageWalkedKeysMax = 16 << 10
)

var errIndexNotBuilt = errors.New("the count waits for a build of the index")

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

// CountConfig configures the indexes that count keys.
type CountConfig = keycount.Config

// countSource is a replica as a keycount.Source.
type countSource struct{ *Replica }

func (r countSource) RunOnTurn(run func(), abandoned func(error)) { r.group.RunOnTurn(run, abandoned) }
func (r countSource) GCThreshold() shard.Revision                 { return r.machine.State().GCThreshold }
func (r countSource) IsLeader() bool                              { return r.leadership.Load().Leader == r.replicaID }
func (r countSource) KeysMax() uint64                             { return r.tracker.KeysMax() }

func (s *Store) newCountBuilder() *keycount.Builder {
	return keycount.NewBuilder(keycount.BuilderConfig{Indexes: &s.cfg.Counts, Env: s.cfg.Env,
		Queue: s.cfg.Env.NewQueue("replica/key counts"), Engine: s.cfg.Engine, Logger: s.cfg.Logger,
		OpenView: func() keycount.View { return s.openView() },
		Resume: func(counts []keycount.Waiter) {
			reads := make([]*read, len(counts))
			for i, w := range counts {
				reads[i] = w.(*read)
			}
			s.reads.addAll(reads)
		}})
}

// indexIfLarge gives the replica an index if enough was written to it. It runs on the group's turn.
func (r *Replica) indexIfLarge() {
	s := r.machine.State()
	if s.Versions >= r.store.cfg.Counts.IndexedKeysMin() || s.Bytes >= maintenance.IndexedBytesMin {
		r.openCountIndex()
	}
}

// openCountIndex gives the replica an index, unless it has one or cannot have one yet. It runs on the group's turn.
//
// The index trusts version numbers. The log of a converted store may end with puts that say version 1 whatever they replace (package
// format1). They precede all entries of the current leader's term, so the index waits for one of those.
func (r *Replica) openCountIndex() {
	if r.counts.Index() != nil || r.shardID == shard.MetaID || !r.machine.Initialized() || r.machine.State().Restoring() {
		return
	}
	s, l := r.machine.State(), r.leadership.Load()
	if _, stable := r.seq.begin(); !stable || l.Leader == 0 || s.AppliedTerm != l.Term || s.Descriptor.Span.Start[0] != shard.UserKeyspace {
		return
	}
	if s.Role.Mode == role.Copying {
		return
	}
	r.counts.Open(s.Descriptor.Span)
}

// recordCounts passes the creates, deletes and sizes of a turn to the index and the metrics. It reads them from the
// batch, so it sees every version whichever command has written it, and none of an entry that was rolled back.
func (m stateMachine) recordCounts() {
	x := m.counts.Index()
	if m.batch == nil {
		return
	}
	var puts, deletes uint64
	needsBuild := false
	m.batch.VersionsSince(m.batchStart, func(key []byte, rev shard.Revision, h storage.VersionHeader, value []byte) {
		size := 0
		switch {
		case !h.Changes():
			return
		case h.Tombstone:
			deletes++
		default:
			puts++
			size = len(key) - 1 + len(value)
		}
		if x == nil {
			return
		}
		// Version 1 is a key's first value, or a tombstone that deletes a value.
		if h.Version == 1 && x.Record(key, rev, !h.Tombstone) {
			needsBuild = true
		}
		x.RecordSize(key, size)
	})
	addTo(&m.store.stats.KeysPut, puts)
	addTo(&m.store.stats.KeysDeleted, deletes)
	if x != nil {
		m.counts.Applied(m.batch, needsBuild)
	}
}

// UnindexedKeys returns about how many keys the replicas have whose counts would wait for a build, as after a snapshot.
func (s *Store) UnindexedKeys() uint64 { return s.countBuilder.UnindexedKeys() }

// trimCountIndexes is a part of the maintenance.
func (s *Store) trimCountIndexes() {
	crowded := s.countBuilder.Budget().Crowded()
	for _, r := range s.replicas.all() {
		r.counts.Trim(shard.Revision(r.gcThreshold.Load()), crowded)
	}
}

func (r maintainedReplica) CheckCounts() (add func(key []byte), end func()) {
	x := r.counts.Index()
	if x == nil || r.descriptorChanging { // after a split the index is narrowed later in this turn
		return nil, func() {}
	}
	add, compare := x.BeginCheck()
	return add, func() {
		err := compare()
		if err == nil {
			return
		}
		r.group.RunOnTurn(func() {
			switch {
			case r.counts.Index() != x:
				return
			case r.machine.State().Role.Mode.Replays(): // no error: a copy across a gap lacks creates and deletes
				r.counts.Close()
			default:
				r.counts.Discard(err)
			}
			r.openCountIndex()
		}, func(error) {})
	}
}
