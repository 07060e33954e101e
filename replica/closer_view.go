package replica

// A node without a majority can still read all keys at the lowest revision up to which its replicas are closed. A
// transaction writes at one revision in all shards, so that state has all of it or nothing.
//
// Such a reader cannot use the router, which may not have found the cluster since the start. Nor do frozen shards and
// the meta shard serve stale reads. So it gets a view of the engine.

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

var errNoCommonRevision = errors.New("its shards have no recent revision in common")

// OpenView returns a view that has all user keys at the revisions from oldest to closed, and the system keys as far as
// they are applied. It asks no other node, and reads the disk. The caller closes the view. An error says what the node
// lacks, and calls the node "it".
func (c *Closer) OpenView() (v *storage.View, oldest, closed shard.Revision, err error) {
	meta, err := c.covering(shard.SystemSpan())
	if err != nil {
		return nil, 0, 0, err
	}
	users, err := c.covering(shard.UserSpan())
	if err != nil {
		return nil, 0, 0, err
	}
	if closed, err = c.commonRevision(users); err != nil {
		return nil, 0, 0, err
	}
	v = c.store.cfg.Engine.NewView()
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
	describedReplica
	sequence uint64
}

func errUnstable(id shard.ID) error {
	return fmt.Errorf("its replica of shard %d is changing, or has stopped", id)
}

// covering returns the replicas of a span, or an error unless each key has one whose data can be read.
func (c *Closer) covering(span shard.Span) (all []stableReplica, err error) {
	reached := span.Start
	for r, d := range c.store.replicas.within(span) {
		if bytes.Compare(d.Span.Start, reached) > 0 {
			break
		}
		sequence, stable := r.seq.begin()
		switch {
		case !stable || r.descriptor.Load() != d:
			return nil, errUnstable(d.ID)
		case c.store.cfg.Quarantine.Holds(d.Span):
			return nil, fmt.Errorf("its replica of shard %d is in quarantine", d.ID)
		case r.restoring.Load():
			return nil, fmt.Errorf("a restore has not filled its replica of shard %d", d.ID)
		}
		all = append(all, stableReplica{describedReplica{r, d}, sequence})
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

// commonRevision returns the newest revision up to which all replicas are closed. One without a closure, as just after a
// split, is known up to its last write. That may be of any age, so it may hide later writes of the others only if it
// is not below the store's record.
func (c *Closer) commonRevision(all []stableReplica) (shard.Revision, error) {
	closed, unclosed, applied := shard.MaxRevision, shard.MaxRevision, shard.InitialRevision
	for _, r := range all {
		closed, applied = min(closed, r.closedUpTo(r.d)), max(applied, shard.Revision(r.lastRevision.Load()))
		if !r.wasClosed(r.d) {
			unclosed = min(unclosed, r.closedUpTo(r.d))
		}
	}
	if unclosed >= applied || len(all) == 1 {
		return closed, nil
	}
	recorded, err := c.store.cfg.Engine.ClosedRevision()
	if err == nil && (recorded.Revision == 0 || unclosed < recorded.Revision) {
		err = errNoCommonRevision
	}
	return closed, err
}
