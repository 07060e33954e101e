package node

// A node has caught up when its votes count at once, so that another node may be stopped. Only leaders know what its
// replicas lack. So the node asks all nodes for the reports that placement gets.
//
// In the simple case a voter has its leader's commit index. Under load it never has, and a number of entries says
// little: one may have a megabyte. So the commit index of one round of reports is the voter's target in the next:
//
//	behind       it has caught up once it reaches a target that is at most a round old
//	caught up    it is behind once it has missed a target for lagMax
//
// All voters are taken to be behind after a start, and after the node has been cut off or paused. Learners do not
// count, because no majority needs them. The voters of a lost store at this node's address do: the shards are one
// voter short until they are replaced.
//
// A node that is behind is stalled if its disk is full, or after stallWait without progress. It stays unready, but a
// supervisor stops waiting for it. Progress is measured because the causes are many: paused placement, no node with
// room, a stopped replica, a broken link.
//
// Invariant: a shard without a leader keeps no node behind for longer than leaderWait.

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/api/describe"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/placement/driver"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// The pause between two rounds grows from catchUpPauseMin to catchUpPauseMax while a node is behind.
	catchUpPauseMin, catchUpPauseMax = 50 * time.Millisecond, time.Second
	// lagMax is also the least pause between two rounds of a node that has caught up.
	lagMax = 5 * time.Second
	// leaderWait is longer than the elections after a start of all nodes.
	leaderWait = 10 * time.Second
	// stallWait is longer than an election followed by the first decisions of placement. A long election timeout
	// extends it.
	stallWait = 30 * time.Second
	// A round reports on the node's shards. So the pauses grow with their number: by pausePerReplica if it has caught up,
	// and by a tenth of that while it is behind.
	pausePerReplica = time.Millisecond
)

var errNotCompared = errors.New("this node has not compared its replicas with their leaders yet")

// voterLag is what is known of this node's voter in one shard.
type voterLag struct {
	behind       bool
	term, target uint64        // of a report of its leader
	reportedAt   time.Duration // of that report
	match        uint64        // the highest that any leader has reported
}

// lags judges rounds of reports.
type lags struct {
	self     shard.NodeID
	since    time.Duration // nothing is known of the time before
	voters   map[shard.ID]voterLag
	caughtUp bool // in the last round
	complete bool // in the last round no voter lacked a committed entry

	unconfirmed []uint64 // local shards of which no leader has called the node a voter, in the last round

	short      uint64        // shards with a voter of a lost store, in the last round
	progressAt time.Duration // when the node last got closer to having caught up, or fell behind
}

// filter selects the shards that judge needs. A replica may have been removed while the node was down. Its shard is
// asked for by ID, or it would seem to have no leader.
func (l *lags) filter(lost []shard.NodeID) *pb.ShardFilter {
	f := &pb.ShardFilter{Nodes: []uint64{uint64(l.self)}, Shards: append(l.unconfirmed, uint64(shard.MetaID))}
	for _, id := range lost {
		f.Nodes = append(f.Nodes, uint64(id))
	}
	return f
}

// judge returns nil if the node has caught up. local has the shards that have a replica here, and lost the nodes whose
// stores this one replaces.
func (l *lags) judge(now time.Duration, reports []driver.Report, local []shard.ID, lost []shard.NodeID) error {
	leaders, voters := newestLeaders(reports), make(map[shard.ID]voterLag, len(l.voters))
	isLost := func(r shard.Replica) bool { return r.Role != shard.Learner && slices.Contains(lost, r.Node) }
	var behind, unreported, short uint64
	l.complete = true
	for id, leader := range leaders { //order-free: each is judged alone
		if slices.ContainsFunc(leader.Descriptor.Replicas, isLost) {
			short++
		}
		if sendsSnapshotElsewhere(leader, l.self) {
			l.progressAt = now
		}
		if own, member := leader.Descriptor.ReplicaOn(l.self); member && own.Role != shard.Learner {
			voters[id] = l.follow(now, leader, own.ID)
			if voters[id].behind {
				behind++
			}
		}
	}
	l.unconfirmed = nil
	for _, id := range local {
		if _, ok := voters[id]; !ok {
			l.unconfirmed = append(l.unconfirmed, uint64(id))
		}
		switch v, known := l.voters[id]; {
		case leaders[id] != nil:
		case known && now < v.reportedAt+leaderWait:
			voters[id] = v
			if v.behind {
				unreported++
			}
		case !l.caughtUp && now < l.since+leaderWait:
			unreported++
		}
	}
	caughtUp := behind+unreported+short == 0
	if short < l.short || (l.caughtUp && !caughtUp) {
		l.progressAt = now
	}
	l.voters, l.short, l.caughtUp = voters, short, caughtUp
	switch {
	case behind > 0:
		return fmt.Errorf("this node is catching up in %s", words.Plural(behind, "shard"))
	case short > 0:
		return fmt.Errorf("this node replaces a lost store, which is still a voter of %s; see `kiloraft status`",
			words.Plural(short, "shard"))
	case unreported > 0:
		return fmt.Errorf("this node waits for a leader in %s", words.Plural(unreported, "shard"))
	}
	return nil
}

// follow returns the lag of a voter after a report of its leader.
func (l *lags) follow(now time.Duration, leader *driver.ReplicaReport, voter shard.ReplicaID) voterLag {
	var match uint64
	if i := slices.IndexFunc(leader.Progress, func(p placement.Progress) bool { return p.Replica == voter }); i >= 0 {
		match = leader.Progress[i].Match
	}
	l.complete = l.complete && match >= leader.Commit
	last, known := l.voters[leader.Descriptor.ID]
	if (!known || last.behind) && match > last.match {
		l.progressAt = now
	}
	last.match = max(last.match, match)
	next := voterLag{term: leader.Term, target: leader.Commit, reportedAt: now, match: last.match}
	switch age := now - last.reportedAt; {
	case !known:
		next.behind = !l.caughtUp && match < leader.Commit
	case match >= last.target:
	case !last.behind && last.term != leader.Term: // a new leader knows nothing of its followers at first
	case age >= lagMax || (last.behind && age >= catchUpPauseMax):
		next.behind = true
	default:
		return last
	}
	return next
}

// sendsSnapshotElsewhere reports whether a leader sends a snapshot to another node. That snapshot may rebuild a voter
// of a lost store, or be queued before those for this node.
func sendsSnapshotElsewhere(leader *driver.ReplicaReport, self shard.NodeID) bool {
	own, _ := leader.Descriptor.ReplicaOn(self)
	return slices.ContainsFunc(leader.Progress, func(p placement.Progress) bool {
		return p.Snapshot && p.Active && p.Replica != own.ID
	})
}

func newestLeaders(reports []driver.Report) map[shard.ID]*driver.ReplicaReport {
	leaders := make(map[shard.ID]*driver.ReplicaReport)
	for _, report := range reports {
		for i := range report.Replicas {
			r := &report.Replicas[i]
			if other := leaders[r.Descriptor.ID]; r.Leading && (other == nil || other.Term < r.Term) {
				leaders[r.Descriptor.ID] = r
			}
		}
	}
	return leaders
}

// CatchUp finds out whether a node's replicas have caught up. Its steps run on the node's queue.
type CatchUp struct {
	node      *Node
	lags      lags
	askedAt   time.Duration // of the last round
	idleSince uint64        // raftgroup.Host.IdleSince at that time
	verdict   atomic.Pointer[catchUpVerdict]
}

type catchUpVerdict struct {
	since, progressAt time.Duration // of lags
	err               error
}

// CatchUp returns what knows whether the node's replicas have caught up.
func (n *Node) CatchUp() *CatchUp { return &n.catchUp }

// Check returns an error while the node is behind. A node that is cut off or alone has nobody to catch up with, and is
// not. It is safe for concurrent use.
func (c *CatchUp) Check() error {
	switch since, cutOff := c.node.standing.contact(c.node.cfg.Env.Now()); {
	case cutOff || len(c.node.addresses.Nodes()) == 1:
		return nil
	case c.verdict.Load() == nil || c.verdict.Load().since != since:
		return errNotCompared
	}
	return c.withStall(c.verdict.Load().err)
}

// withStall adds describe.ErrStalled to the reason why the node is not ready, if it is stalled. pending may be nil.
func (c *CatchUp) withStall(pending error) error {
	n, now, verdict := c.node, c.node.cfg.Env.Now(), c.verdict.Load()
	wait := n.cfg.Raft.electionTimeout().Extend(stallWait)
	switch since, cutOff := n.standing.contact(now); {
	case pending == nil || cutOff || verdict == nil || verdict.since != since: // there is nothing to judge
	case n.members.Hold() != nil: // a takeover waits for all members
	case n.store.Disks().SparesThisNode():
		return fmt.Errorf("%w (%w: its disk is full)", pending, describe.ErrStalled)
	case now-verdict.progressAt >= wait:
		return fmt.Errorf("%w (%w: no progress for %v; run `kiloraft doctor`)", pending, describe.ErrStalled, wait)
	}
	return pending
}

// step begins a round if one is due, and is repeated.
func (c *CatchUp) step() {
	n, now := c.node, c.node.cfg.Env.Now()
	since, cutOff := n.standing.contact(now)
	if c.lags.self == 0 || c.lags.since != since {
		c.lags = lags{self: n.cfg.Identity.Node, since: since, progressAt: now}
	}
	if cutOff || (c.lags.caughtUp && !c.isDue(now)) {
		n.periodically(placement.ProbeInterval, c.step)
		return
	}
	c.askedAt, c.idleSince = now, n.host.IdleSince()
	lost := slices.DeleteFunc(n.addresses.Nodes(), func(id shard.NodeID) bool {
		return id >= c.lags.self || n.addresses.Lookup(id) != n.cfg.Advertise
	})
	query := ReportQuery{Replicas: true, LeadingOnly: true, Filter: c.lags.filter(lost)}
	n.pollNodes(query, func(reports []driver.Report) { n.queue.Submit(func() { c.endRound(reports, lost) }) })
}

// isDue reports whether a node that has caught up looks again. It need not while all its replicas sleep. The pause
// grows with the cluster, so that no node is asked more than once a second.
func (c *CatchUp) isDue(now time.Duration) bool {
	n := c.node
	if c.lags.complete && c.idleSince != 0 && c.idleSince == n.host.IdleSince() {
		return false
	}
	return now >= c.askedAt+max(lagMax, time.Duration(len(n.addresses.Nodes()))*time.Second, c.pauseForReplicas())
}

func (c *CatchUp) pauseForReplicas() time.Duration {
	return time.Duration(len(c.lags.voters)) * pausePerReplica
}

func (c *CatchUp) endRound(reports []driver.Report, lost []shard.NodeID) {
	n, now := c.node, c.node.cfg.Env.Now()
	var local []shard.ID
	if _, here := n.store.Replica(shard.MetaID); !here {
		local = append(local, shard.MetaID) // a node without replicas must have heard a leader, too
	}
	for _, r := range n.store.Replicas() {
		local = append(local, r.Group().Status().Shard)
	}
	err := c.lags.judge(now, reports, local, lost)
	if n.host.Stats().SnapshotsIn > 0 { // a leader's report would also count the snapshots that this node refuses
		c.lags.progressAt = now
	}
	c.verdict.Store(&catchUpVerdict{since: c.lags.since, progressAt: c.lags.progressAt, err: err})
	pause := min(max((now-c.lags.since)/8, catchUpPauseMin), catchUpPauseMax)
	n.after(max(pause, c.pauseForReplicas()/10, n.pauseForNodes()), c.step)
}

func (c *CatchUp) gauge() Gauge {
	g := Gauge{Name: "catching_up", Help: "1 while this node's voters are catching up with their leaders, 0 " +
		"otherwise. The node is not ready until they have caught up."}
	if c.Check() != nil {
		g.Value = 1
	}
	return g
}
