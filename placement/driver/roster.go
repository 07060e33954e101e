package driver

import (
	"slices"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// The driver completes what etcd's member calls record in the roster, so that it outlives the call and its node.
//
//	Leaving             decommission the node, and let shards shrink. Once it is Removed, remove the member
//	Joining, Promoted   placement gives the node votes. Once every shard has its voters, the member is Voting
//
// Invariant: tools count the listed voters to decide what they may destroy. So a member is listed as a voter only after
// the shards have the votes, and is unlisted only after they have stopped needing its own.

// RosterRecords reads and changes the roster. A catalog.Catalog implements it.
type RosterRecords interface {
	ReadRoster(done func(catalog.Roster, error))
	ChangeRoster(edit func(catalog.Roster) (catalog.Roster, error), done func(catalog.Roster, error))
	ShrinkMember(m catalog.Member, now uint64, done func(error))
}

// rosterState is what a driver knows of the roster.
type rosterState struct {
	members  catalog.Roster
	absent   bool // the cluster has none, and so never will
	changing bool // a write is in flight
}

// readRoster gives done the roster, or nil if the cluster has none.
func (d *Driver) readRoster(source PolledRecords, absent bool, done func(catalog.Roster, error)) {
	if absent {
		done(nil, nil)
		return
	}
	source.ReadRoster(done)
}

// update reports whether anything has changed that decisions depend on.
func (r *rosterState) update(members catalog.Roster) (changed bool) {
	changed = !slices.EqualFunc(r.members, members, func(a, b catalog.Member) bool {
		return a.ID == b.ID && a.Role == b.Role && a.Started == b.Started && a.Leaving == b.Leaving
	})
	r.members, r.absent = members, members == nil
	return changed
}

// withholdsVotes is placement.Node.Learner. A node that is not listed was admitted after the roster was read.
func (r *rosterState) withholdsVotes(id shard.NodeID) bool {
	m := r.members.Find(id)
	return r.members != nil && (m == nil || !m.MayVote())
}

// expectsNodes reports whether further voters may be about to answer.
func (r *rosterState) expectsNodes() bool {
	return r.members == nil || slices.ContainsFunc(r.members, func(m catalog.Member) bool {
		return !m.Started && !m.Leaving && m.Role != catalog.Learning
	})
}

// advanceRoster makes the next change that is due, and keeps polls frequent while somebody waits for one.
func (d *Driver) advanceRoster() {
	for _, m := range d.roster.members {
		var state shard.NodeState
		var shrinks bool
		if n := d.nodes.byID[m.ID]; n != nil {
			state, shrinks = n.record.State, n.record.Shrink
		}
		awaitsVotes := m.MayVote() && m.Role != catalog.Voting && !m.Leaving
		switch {
		case d.roster.changing:
		case state == shard.Removed:
			d.changeRoster(func(r catalog.Roster) catalog.Roster { return r.Without(m.ID) })
		case m.Leaving && !shrinks:
			d.rosterRecords.ShrinkMember(m, d.unixNow(), d.beginRosterChange())
		case awaitsVotes && d.hasListedVoters(m.ID):
			d.changeRoster(func(r catalog.Roster) catalog.Roster {
				if current := r.Find(m.ID); current != nil && !current.Leaving {
					current.Role = catalog.Voting
				}
				return r
			})
		}
		if (m.Leaving || awaitsVotes) && len(d.shards.sorted) < partialDecisionMin {
			d.poll.nextFull = true
			d.pollWithin(catchUpPollInterval)
		}
	}
}

// hasListedVoters reports whether every shard has the voters that the list would promise with one more member: all of
// the listed ones that no pin excludes, or as many as its replication factor.
func (d *Driver) hasListedVoters(added shard.NodeID) bool {
	listed := []shard.NodeID{added}
	for _, m := range d.roster.members {
		if m.Role == catalog.Voting && !m.Leaving {
			listed = append(listed, m.ID)
		}
	}
	limits := d.effectiveLimits()
	for _, s := range d.shards.sorted {
		voters, lacking := 0, slices.DeleteFunc(slices.Clone(listed), func(id shard.NodeID) bool {
			return d.plan.Excludes(&s.Shard, id)
		})
		for _, r := range s.Descriptor.Replicas {
			if m := d.roster.members.Find(r.Node); r.Role != shard.Voter || m == nil || m.Leaving {
				continue
			}
			voters++
			lacking = slices.DeleteFunc(lacking, func(id shard.NodeID) bool { return id == r.Node })
		}
		factor := max(limits.ReplicationFactor, d.plan.VotersWanted(&s.Shard, len(listed)))
		if s.Descriptor.IsJoint() || (len(lacking) > 0 && voters < factor) {
			return false
		}
	}
	return d.shards.byID[shard.MetaID] != nil && d.shards.coversUserKeys()
}

func (d *Driver) changeRoster(edit func(catalog.Roster) catalog.Roster) {
	end := d.beginRosterChange()
	d.rosterRecords.ChangeRoster(func(r catalog.Roster) (catalog.Roster, error) { return edit(r), nil },
		func(_ catalog.Roster, err error) { end(err) })
}

func (d *Driver) beginRosterChange() (end func(error)) {
	d.roster.changing = true
	run := d.leadership.run
	return func(err error) {
		d.submit(run, func() {
			d.roster.changing = false
			if err != nil {
				d.log.warn("failed to record a membership change; retrying", "err", err)
			}
			d.readRecords()
		})
	}
}
