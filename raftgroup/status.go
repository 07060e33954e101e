package raftgroup

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// Status of a replica.
type Status struct {
	Shard                 shard.ID
	Replica               shard.ReplicaID
	Term                  uint64
	Leader                shard.ReplicaID // 0: unknown
	LeaderNode            shard.NodeID
	Leading               bool   // this replica leads and has applied an entry of Term
	Last, Commit, Applied uint64 // indexes
	First                 uint64 // index of the log's first entry
	LogBytes              int64
	Progress              []Progress // of all members, in order of replica, if this replica leads
	Lease                 bool       // this replica leads, and no other can be elected now
	Asleep                bool       // the replica has nothing to do, and gets no ticks
	Err                   error      // why the replica has stopped; nil while it runs

	promises []rollcall.Promise // to this replica, if it leads
}

// Progress is what a leader knows of one member.
type Progress struct {
	Replica       shard.ReplicaID
	Match         uint64 // index up to which its log is known to be the leader's
	Active        bool   // heard from within the last election timeout
	Snapshot      bool   // needs a snapshot
	SnapshotBytes uint64 // of that, sent so far
}

// publishedStatus is the status that other goroutines see.
type publishedStatus struct {
	current    atomic.Pointer[Status]
	computedAt uint64 // the group's clock; used on its turn only
	stale      bool   // a lease that was there may be gone; used on the turn only
}

// Status returns what the group has last published. It publishes with each tick that it gets if
// anything has changed. The caller must not modify Progress.
func (g *Group) Status() Status {
	s := *g.status.current.Load()
	s.Asleep = g.sleep.asleep.Load()
	if s.promises == nil {
		return s // only a leader needs the time, and reading the clock takes longer than the rest
	}
	now := g.host.support.latest()
	s.Lease = g.host.support.hasQuorum(s.promises, now)
	if s.Asleep && s.Leading {
		s.Progress = g.progressAsleep(s.Progress, now)
	}
	return s
}

// progressAsleep returns the progress of a sleeping leader's members. These are silent, but their nodes are
// not. Nearly always it is the published one: nodes report on thousands of sleeping groups every second.
func (g *Group) progressAsleep(published []Progress, now time.Duration) []Progress {
	current := published
	for i, p := range published {
		if p.Replica == g.replica {
			continue
		}
		if _, active := g.host.support.supportedAt(g.replicas.nodeOf(p.Replica), now); active != p.Active {
			if &current[0] == &published[0] {
				current = slices.Clone(published)
			}
			current[i].Active = active
		}
	}
	return current
}

// publishStatus stores a new Status if it differs. That of a busy group changes with every turn,
// so it is computed only on the first turn after a tick and when leadership changes.
func (g *Group) publishStatus() {
	old := g.status.current.Load()
	l := g.leadership
	if g.stopped == nil && !g.status.stale && g.status.computedAt == g.clock && old.Term == l.Term && old.Leader == l.Leader && old.Leading == l.Leading && g.clock > 0 {
		return
	}
	g.status.computedAt, g.status.stale = g.clock, false
	s := Status{Shard: g.shard, Replica: g.replica, Term: l.Term, Leader: l.Leader, LeaderNode: l.Node,
		Leading: l.Leading, Applied: g.applied.Index, Err: g.stopped}
	if g.stopped == nil {
		s.Commit = g.raft.BasicStatus().Commit
		s.First, _ = g.log.FirstIndex()
		s.Last, _ = g.log.LastIndex()
		s.LogBytes = g.log.Bytes()
		if _, leads := g.raft.leads(); leads {
			s.Progress = g.progress()
			s.promises = g.promisesToPublish(old.promises)
		}
	}
	if !sameStatus(old, &s) {
		g.status.current.Store(new(s))
	}
}

// promisesToPublish returns the promises to this leader, or nil. Nearly always they are the published ones.
func (g *Group) promisesToPublish(published []rollcall.Promise) []rollcall.Promise {
	g.scratch = g.appendPromises(g.scratch[:0])
	if slices.Equal(g.scratch, published) {
		return published
	}
	return append([]rollcall.Promise(nil), g.scratch...)
}

func (g *Group) progress() []Progress {
	all := make([]Progress, 0, len(g.replicas.all))
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		p := Progress{Replica: shard.ReplicaID(id), Match: pr.Match, Active: g.isActive(shard.ReplicaID(id)), Snapshot: pr.State == tracker.StateSnapshot}
		if d := g.outgoingSnapshots.underWay(p.Replica); p.Snapshot && d != nil {
			p.SnapshotBytes = d.bytesSent.Load()
		}
		all = append(all, p)
	})
	slices.SortFunc(all, func(a, b Progress) int { return cmp.Compare(a.Replica, b.Replica) })
	return all
}

func sameStatus(a, b *Status) bool {
	return a.Term == b.Term && a.Leader == b.Leader && a.LeaderNode == b.LeaderNode && a.Leading == b.Leading &&
		a.Last == b.Last && a.Commit == b.Commit && a.Applied == b.Applied && a.First == b.First &&
		a.LogBytes == b.LogBytes && a.Err == b.Err && slices.Equal(a.Progress, b.Progress) && slices.Equal(a.promises, b.promises)
}
