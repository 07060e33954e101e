package replica

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/replica/internal/closed"
	"github.com/kiloraft/kiloraft/router/ownwrites"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/storage"
)

// LocalReader says what a node can read from its own replicas without asking anybody, and reads it. Its methods are
// safe for concurrent use, and only OpenView and Count block.
//
// # The simple case
//
// One replica serves any read up to its closed revision (package closed). A read of several shards needs one revision
// for all of them, so it takes the lowest. For example, if shard 2 is closed up to 90 and shard 3 up to 85, the node
// reads both at 85. A transaction writes at one revision in all shards, so that state has all of it or nothing.
//
// # What breaks
//
// A stale read (shard.Command.Stale) takes the newest revision that the node can serve in this way. But a replica that
// hears nothing looks like one whose shard is idle. It would serve revision 85 for an hour while the cluster goes on.
//
// # The rule
//
// The node asks the oracle twice a second, and compares its replicas with the answers of the last two seconds or so
// (closed.Requirement). If the oldest of these is 88, shard 3 lags. A follower then refuses the read, which goes to the
// next replica. A node without leaders serves what it has.
//
// Invariant: while the node reaches the oracle and its replicas' leaders, a stale read has all writes that are older
// than those answers. Only a part that lasts, like that of a large delete, holds it back for longer.
type LocalReader struct{ store *Store }

// LocalReader returns the reader of the store's replicas.
func (s *Store) LocalReader() *LocalReader { return &s.local }

// OwnWrites returns Config.OwnWrites.
func (lr *LocalReader) OwnWrites() *ownwrites.Log { return lr.store.cfg.OwnWrites }

// Newest returns the newest revision that the node knows to be allocated.
func (lr *LocalReader) Newest() shard.Revision {
	return max(lr.store.NewestRevision(), lr.store.cfg.RoutedRevision(), shard.InitialRevision)
}

// closeShardsMax bounds the shards that one call of CloseUpTo or Count looks at. Leaders serve the others.
const closeShardsMax = 1024

// CloseUpTo closes this node's replicas in a span of user keys up to a revision that the node has got from the cluster.
// It calls done once, when each is closed, refused or late.
func (lr *LocalReader) CloseUpTo(span shard.Span, revision shard.Revision, done func()) {
	var open []*closed.Replica
	seen := 0
	for r, d := range lr.store.replicas.within(span) {
		if r.closed.UpTo(d) < revision {
			open = append(open, &r.closed)
		}
		if seen++; seen == closeShardsMax {
			break
		}
	}
	if len(open) == 0 {
		done()
		return
	}
	lr.store.closed.CloseUpTo(open, revision, done)
}

// LocalState is what a node's replicas can serve of a span of user keys without asking anybody.
type LocalState struct {
	// Newest is the newest revision that the node knows. No write that its router has completed is above it.
	Newest shard.Revision
	// Closed is the newest revision at which all of them serve reads. It is 0 if they have none in common, or if one
	// that was never closed would hide writes of the others: the last write of an idle shard may be of any age.
	Closed shard.Revision
	// Complete says that each key of the span has a replica here.
	Complete bool
	// Behind says that writes above Newest may have been acknowledged for long: a replica has entries that it has not
	// applied, knows no leader, or has never been closed. Or the oracle has not answered since the node's start.
	Behind bool
}

// State returns the state of this node's replicas in a span.
func (lr *LocalReader) State(span shard.Span) LocalState {
	l := LocalState{Closed: shard.MaxRevision, Behind: !lr.OwnWrites().HasStart()}
	applied, unclosed := shard.Revision(0), shard.MaxRevision
	cutoffs, _ := lr.store.cfg.Cutoffs()
	oldest, reached := cutoffs.Restored, span.Start
	for r, d := range lr.store.replicas.within(span) {
		if bytes.Compare(d.Span.Start, reached) <= 0 {
			reached = shard.MaxKey(reached, d.Span.End)
		}
		l.Closed, oldest = min(l.Closed, r.closed.UpTo(d)), max(oldest, shard.Revision(r.gcThreshold.Load()))
		last := shard.Revision(r.lastRevision.Load())
		applied = max(applied, last)
		if !r.closed.WasClosed(d) {
			unclosed = min(unclosed, max(last, shard.InitialRevision))
		}
		if !r.servesReads(d) {
			l.Closed = 0
		}
		l.Behind = l.Behind || r.group.LastAppended() > r.applied.Load() || r.leadership.Load().Node == 0 ||
			r.closed.ByLeader(d.Epoch.Version) == 0
	}
	if l.Closed < oldest || unclosed < applied || l.Closed == shard.MaxRevision {
		l.Closed = 0
	}
	l.Newest, l.Complete = max(lr.Newest(), l.Closed), bytes.Compare(reached, span.End) >= 0
	return l
}

// Serving implements router.Config.LocalReplica.
func (lr *LocalReader) Serving(key []byte, reverse bool, revision shard.Revision) (shard.ReplicaID, *shard.Descriptor) {
	r := lr.store.replicas.covering(&shard.Command{Kind: shard.KindScan, Start: key, End: key, Reverse: reverse})
	if r == nil {
		return 0, nil
	}
	if d := r.descriptor.Load(); r.servesReads(d) && revision <= r.closed.UpTo(d) {
		return r.replicaID, d
	}
	return 0, nil
}

// servesReads reports whether a read would neither be refused nor wait for a snapshot.
func (r *Replica) servesReads(d *shard.Descriptor) bool {
	_, stable := r.seq.begin()
	return stable && !d.IsFrozen() && !r.restoring.Load() && !r.withheld(d) && r.mode() != role.Copying
}

var errNoCommonRevision = errors.New("its shards have no recent revision in common")

// OpenView returns a view that has all user keys at the revisions from oldest to closed, and the system keys as far as
// they are applied. It asks no other node, and reads the disk. The caller closes the view. An error says what the node
// lacks, and calls the node "it".
//
// It is for a node without a majority. That cannot use the router, which may not have found the cluster since the
// start. Nor do frozen shards and the meta shard serve stale reads.
func (lr *LocalReader) OpenView() (v *storage.View, oldest, closed shard.Revision, err error) {
	meta, err := lr.covering(shard.SystemSpan())
	if err != nil {
		return nil, 0, 0, err
	}
	users, err := lr.covering(shard.UserSpan())
	if err != nil {
		return nil, 0, 0, err
	}
	if closed, err = lr.commonRevision(users); err != nil {
		return nil, 0, 0, err
	}
	v = lr.store.cfg.Engine.NewView()
	for _, r := range append(meta, users...) {
		oldest = max(oldest, shard.Revision(r.gcThreshold.Load())) // published before anything below it is removed
		if r.seq.changed(r.sequence) {
			err = errUnstable(r.shardID)
		}
	}
	if err == nil && closed < oldest {
		err = errNoCommonRevision
	}
	if err != nil {
		return nil, 0, 0, errors.Join(err, v.Close())
	}
	return v, oldest, closed, nil
}

// stableReplica is a replica with the sequence of its seqlock, for which the descriptor holds.
type stableReplica struct {
	*Replica
	d        *shard.Descriptor
	sequence uint64
}

func errUnstable(id shard.ID) error {
	return fmt.Errorf("its replica of shard %d is changing, or has stopped", id)
}

// covering returns the replicas of a span, or an error unless each key has one whose data can be read.
func (lr *LocalReader) covering(span shard.Span) (all []stableReplica, err error) {
	reached := span.Start
	for r, d := range lr.store.replicas.within(span) {
		if bytes.Compare(d.Span.Start, reached) > 0 {
			break
		}
		sequence, stable := r.seq.begin()
		switch {
		case !stable || r.descriptor.Load() != d:
			return nil, errUnstable(d.ID)
		case lr.store.cfg.Quarantine.Holds(d.Span):
			return nil, fmt.Errorf("its replica of shard %d is in quarantine", d.ID)
		case r.restoring.Load():
			return nil, fmt.Errorf("a restore has not filled its replica of shard %d", d.ID)
		}
		all = append(all, stableReplica{r, d, sequence})
		reached = shard.MaxKey(reached, d.Span.End)
	}
	switch {
	case bytes.Compare(reached, span.End) >= 0:
		return all, nil
	case shard.SystemSpan().Covers(span):
		return nil, errors.New("it lacks the meta shard, which has the leases")
	}
	return nil, errors.New("it lacks a shard")
}

// commonRevision returns the newest revision up to which all replicas are closed. One that no leader has closed, as
// just after a split, is known up to its last write. That may be of any age, so it may hide later writes of the others
// only if it is not below the store's record.
func (lr *LocalReader) commonRevision(all []stableReplica) (shard.Revision, error) {
	closed, unclosed, applied := shard.MaxRevision, shard.MaxRevision, shard.InitialRevision
	for _, r := range all {
		closed, applied = min(closed, r.closed.UpTo(r.d)), max(applied, shard.Revision(r.lastRevision.Load()))
		if !r.closed.WasClosed(r.d) {
			unclosed = min(unclosed, r.closed.UpTo(r.d))
		}
	}
	if unclosed >= applied || len(all) == 1 {
		return closed, nil
	}
	recorded, err := lr.store.cfg.Engine.ClosedRevision()
	if err == nil && (recorded.Revision == 0 || unclosed < recorded.Revision) {
		err = errNoCommonRevision
	}
	return closed, err
}

// wholeCount is the number of keys in a replica. It is never modified.
//
// Invariant: it is the count at every closed revision from the replica's last revision on, while that and the
// seqlock's sequence are unchanged. A closed revision has all its versions, and none is above the last revision. For
// example, a shard that was last written at revision 80 has the same keys at 85 and at 90.
type wholeCount struct {
	sequence     uint64
	lastRevision shard.Revision
	keys         uint64
}

// Count counts the keys that have a value at a revision, from the start of a span of user keys on. It asks no other
// node, and reads the disk. It stops at a key whose replica is not here or cannot serve the revision, and after about
// the work of one page. rest is what it has not counted, and may be empty. The caller sends that through the router,
// which also reports any error.
//
// A count through the router takes a request, a view and a walk in each shard. Here one view serves all of them. A
// replica that is too small for an index also remembers its last count, so only those that were written since are
// walked again.
func (lr *LocalReader) Count(span shard.Span, at shard.Revision) (keys uint64, rest shard.Span) {
	s, rest := lr.store, span
	closed := lr.closedPrefix(span, at)
	if len(closed) == 0 {
		return 0, span
	}
	v := s.openView()
	rd := read{command: shard.Command{Kind: shard.KindScan, CountOnly: true, Revision: at, AnyReplica: true}}
	for _, r := range closed {
		piece := shard.Span{Start: rest.Start, End: shard.MinKey(rest.End, r.d.Span.End)}
		rd.r, rd.sequence, rd.command.Start, rd.command.End = r.Replica, r.sequence, piece.Start, piece.End
		n, resume, err := rd.countClosed(v, piece, r.d)
		// The GC threshold is published before anything below it is removed.
		if err != nil || r.seq.changed(r.sequence) || uint64(at) < r.gcThreshold.Load() {
			break
		}
		rd.noteLocalCount(resume)
		keys, rest.Start = keys+n, piece.End
		if resume != nil {
			rest.Start = resume
		}
		if resume != nil || rd.walked >= pageWalkedKeysMax {
			break
		}
	}
	if err := v.Close(); err != nil {
		s.cfg.Logger.Error("failed to close a view of the store", "error", err)
		return 0, span
	}
	return keys, rest
}

// closedPrefix returns the replicas that serve a revision, from the start of a span to the first key without one.
func (lr *LocalReader) closedPrefix(span shard.Span, at shard.Revision) (closed []stableReplica) {
	if cutoffs, _ := lr.store.cfg.Cutoffs(); at == 0 || at < cutoffs.Restored {
		return nil
	}
	reached := span.Start
	for r, d := range lr.store.replicas.within(span) {
		sequence, stable := r.seq.begin()
		serves := stable && r.descriptor.Load() == d && r.servesReads(d) && r.writesInOrder() && at <= r.closed.UpTo(d)
		if !serves || !d.Span.Contains(reached) || len(closed) == closeShardsMax {
			break
		}
		closed, reached = append(closed, stableReplica{r, d, sequence}), d.Span.End
	}
	return closed
}

// countClosed is count for a replica that was closed up to the revision before the view was opened.
func (rd *read) countClosed(v view, span shard.Span, d *shard.Descriptor) (keys uint64, resume []byte, err error) {
	r, at := rd.r, rd.command.Revision
	last := shard.Revision(r.lastRevision.Load())
	isWhole := last <= at && bytes.Equal(span.Start, d.Span.Start) && bytes.Equal(span.End, d.Span.End)
	if x := r.wholeCount.Load(); isWhole && x != nil && x.sequence == rd.sequence && x.lastRevision == last {
		return x.keys, nil, nil
	}
	keys, resume, err = rd.count(v, span, at)
	if isWhole && err == nil && resume == nil && uint64(at) >= r.gcThreshold.Load() {
		r.wholeCount.Store(&wholeCount{rd.sequence, last, keys})
	}
	return keys, resume, err
}

// noteLocalCount adds a count to the figures of its replica and node, like a request.
func (rd *read) noteLocalCount(resume []byte) {
	r := rd.r
	r.store.stats.read(&rd.command)
	r.tracker.CountRead(&rd.command, resume)
	if !r.leadership.Load().Leading {
		addTo(&r.store.stats.FollowerReads, 1)
	}
}

// readStale chooses the revision of a stale read, and carries it out; see LocalReader.
func (rd *read) readStale() {
	c, local := &rd.command, &rd.r.store.local
	span := shard.Span{Start: c.Start, End: c.End}
	if c.Kind == shard.KindGet {
		span = shard.Span{Start: c.Key, End: append(slices.Clip(c.Key), 0)}
	}
	required, known := rd.r.store.closed.Required()
	behind := !known || local.lags(span, required)
	switch {
	case behind && known && rd.r.leadership.Load().Leading:
		c.Revision = local.Newest() // every node may have some replica that lags
	case behind:
		local.CloseUpTo(span, local.Newest(), func() {}) // for the next attempt
		rd.fail(shard.ErrUnavailable)
		return
	case c.Kind == shard.KindGet:
		c.Revision = rd.r.closed.UpTo(rd.r.descriptor.Load())
	default:
		c.Revision = local.scanRevision(span, required.Revision)
	}
	rd.readAtRevision()
}

// scanRevision returns the revision of a stale scan, which goes on at it in other shards. If the replicas here have no
// recent one in common, it is the newest one, which the leaders serve.
func (lr *LocalReader) scanRevision(span shard.Span, required shard.Revision) shard.Revision {
	l := lr.State(span)
	if l.Closed == 0 {
		return l.Newest
	}
	for r, d := range lr.store.replicas.within(span) {
		if !l.Complete && !r.closed.WasClosed(d) && r.closed.UpTo(d) < required {
			return l.Newest
		}
	}
	return l.Closed
}

// lags reports whether a replica in a span does not meet a requirement, and can be expected to.
func (lr *LocalReader) lags(span shard.Span, required closed.Requirement) bool {
	for r, d := range lr.store.replicas.within(span) {
		refuses := d.IsFrozen() || r.restoring.Load() || r.withheld(d) // with an error of its own
		if !refuses && r.closed.Lags(d, required) {
			return true
		}
	}
	return false
}
