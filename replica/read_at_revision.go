package replica

import (
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// A read at revision R returns for each key the newest version that is not above R. Repeated
// anywhere and at any time, it returns the same. So it is served only from a view that has all
// versions up to R that the shard will ever have.
//
// # The simple case
//
// The replica's last revision is not below R. Revisions strictly increase along the log, so the
// replica has all writes up to R, and no later entry brings another one. Nobody is asked, and
// followers serve such reads, too.
//
// # R is newer than the shard's last write
//
// This is the usual case of a scan over several shards: R is the newest revision of the cluster
// (package revision), and most shards have written nothing for a while. A write with a smaller
// revision may still be on its way. Only the leader can rule that out:
//
//	1  know that R was allocated
//	2  wait for the own writes that may have a revision up to R, and one of the keys to read
//	3  confirm the leadership, and wait until the commit index is applied
//	4  open the view
//
// Suppose that a write up to R is missing in the view. Its entry is above the commit index of
// step 3. Some leader has proposed it:
//
//   - An earlier leader: no. All entries of earlier terms are below the first entry of this term,
//     which was applied before step 3.
//   - This leader: no. The allocation for the write was either sent after step 1, and then its
//     revision is above R. Or the write was on its way in step 2, which has waited for its outcome.
//   - A later leader: no. A quorum has confirmed that there was none after R was allocated. A leader
//     allocates the revisions of its writes itself, so they are above R.
//   - The leader of a child, after a split: no. The split's entry is not applied in the view, so it
//     is above the commit index of step 3, too. It was committed later, and the child's leaders
//     have allocated later still.
//   - The leader of the left neighbour, after a merge: no. The freeze is not applied in the view, so
//     the same holds for it. That leader admits writes of these keys only after the commit.
//
// The order of the steps matters. If the leadership was confirmed before R was allocated, a later
// leader could have got a revision in between. But any roll call since then will do, so step 3 usually
// sends no message (package rollcall). It still follows the wait, in which this replica could have learned
// that it is deposed: the outcome of its own writes says nothing about those of its successor.
//
// # The rejected alternative
//
// The leader could propose an entry that makes R the shard's last revision. Writes with smaller
// revisions that follow it in the log are then refused. But every read would cost a write in every
// shard that it touches. Instead the leader tells its followers what it has found out (package closed). A follower
// that has not been told asks for it (closed_revision.go), or passes the reader on to the leader.

// readAtRevision carries out a read at a given revision.
func (rd *read) readAtRevision() {
	r := rd.r
	switch rev := rd.command.Revision; {
	case rd.coveredBy(r.closed.KnownUpTo(rd.epochVersion)):
		r.store.closed.NoteServed(&r.closed, rev)
		r.store.reads.add(rd)
	case !r.leadership.Load().Leading && rd.command.Stale && !rd.awaitedClosed:
		rd.awaitClosed()
	case !r.leadership.Load().Leading:
		rd.fail(r.notLeader())
	case rev <= r.store.NewestRevision():
		r.allocator.awaitWrites(rd)
	default:
		r.store.cfg.Revisions.IsAllocated(rev, func(allocated bool, err error) {
			switch {
			case err != nil:
				rd.fail(err)
			case !allocated:
				rd.fail(shard.ErrFutureRevision)
			default:
				r.allocator.awaitWrites(rd)
			}
		})
	}
}

// readAtNewest carries out a read at the newest revision, which this leader asks for. The question follows the read's
// arrival, so the revision is not below any write that was acknowledged before the read began.
func (rd *read) readAtNewest() {
	rd.r.store.cfg.Revisions.Newest(func(newest shard.Revision, err error) {
		if err != nil {
			rd.fail(err)
			return
		}
		rd.command.Revision = newest
		rd.readAtRevision()
	})
}

// ReadStale reads a full key from this node's replica and asks nobody. at is the newest revision that the replica can serve
// so, however old that is. The row's Revision is 0 if the key had no value. done is called once, must not block, and owns the
// row. The error is ErrUnavailable if no replica here has the key, or that of a get.
func (s *Store) ReadStale(key []byte, done func(row shard.Row, at shard.Revision, err error)) {
	c := shard.Command{Kind: shard.KindGet, Key: key, AnyReplica: true}
	r := s.replicas.covering(&c)
	if r == nil {
		done(shard.Row{}, 0, shard.ErrUnavailable)
		return
	}
	d := r.descriptor.Load()
	c.Revision = r.closed.UpTo(d)
	target := shard.Target{Shard: r.shardID, EpochVersion: d.Epoch.Version, Replica: r.replicaID}
	s.Execute(shard.Request{Target: target, Command: shard.AppendCommand(nil, &c)}, func(p shard.Response) {
		res := p.Result.Clone()
		done(shard.Row{Key: key, Value: res.Value, Revision: res.Revision, KeyMeta: res.KeyMeta}, c.Revision, p.Err)
	})
}

// namesKeysAtRevision reports whether the read has a revision, and needs only the writes of the keys that it names.
func (rd *read) namesKeysAtRevision() bool {
	c := &rd.command
	return c.Revision != 0 && (c.Kind == shard.KindGet || c.Kind == shard.KindBatch || c.Kind == shard.KindEvaluate)
}

// coveredBy reports whether a view of a replica with this last revision has all that the read
// may return.
func (rd *read) coveredBy(last shard.Revision) bool {
	return rd.command.Revision <= last
}

var _ rollcall.Read = (*read)(nil)

// Need implements rollcall.Read.
func (rd *read) Need() rollcall.Need {
	c := &rd.command
	if c.Revision != 0 && rd.r.writesInOrder() {
		return rollcall.Need{Revision: c.Revision}
	}
	return rollcall.Need{AcceptsLease: c.Poll}
}

// writesInOrder reports whether a later leader would write only at revisions that it allocates itself. A standby takes
// them from its source, and a restore fills a cluster that was never written with rows at old revisions.
func (r *Replica) writesInOrder() bool { return !r.mode().Replays() && r.store.written.Load() }

// confirm lets the group confirm that the replica leads, and queues the read then.
func (rd *read) confirm() {
	if err := rd.r.group.Read(rd); err != nil {
		rd.fail(rd.r.withAddress(err))
	}
}

// confirmAll confirms reads that have waited for writes of this leader.
func confirmAll(reads []*read) {
	for _, rd := range reads {
		rd.confirm()
	}
}
