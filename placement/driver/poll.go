package driver

import (
	"cmp"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// catchUpPollInterval is the pause between polls while shards wait for learners.
	catchUpPollInterval = 200 * time.Millisecond
	// fullPollIntervalMin is the pause between polls for all shards. It grows by itself with
	// every shardsPerFullPoll shards.
	fullPollIntervalMin = time.Second
	shardsPerFullPoll   = 10_000
	// While all replicas sleep, nothing that they report changes, except their load. idlePollInterval is the pause
	// between polls then, and idleFullPollInterval the one between polls for all shards.
	idlePollInterval     = 5 * time.Second
	idleFullPollInterval = 30 * time.Second
	// A large cluster is stable if placement has seen nothing to do for stableAfter. Polls for all shards then are
	// stableSlowdown times as rare, up to stableIntervalMax. They only have to find shards that have grown or got hot.
	stableAfter       = 2 * time.Second
	stableSlowdown    = 5
	stableIntervalMax = 10 * time.Second
	// briefWork is how long a cluster with shardsPerFullPoll shards still counts as idle after a replica has woken. With
	// so many, a consistency check wakes one every few seconds.
	briefWork = 10 * time.Second
	// transferPause is the time from a transfer to the next decision, for every shardsPerFullPoll shards.
	transferPause = 75 * time.Millisecond
	// partialDecisionMin is the number of shards from which on a poll for some shards leads to
	// decisions for these alone.
	partialDecisionMin = 1_000
	// pollTimeout gives up on a poll whose answer never arrives.
	pollTimeout = 15 * time.Second
)

// poll is the state of asking nodes for reports. Either a poll is in flight, or a timer starts the
// next one.
type poll struct {
	serial   uint64 // of the last poll
	inFlight bool
	once     bool // one has been answered, or has timed out
	deadline env.Timer

	timer    env.Timer // starts the next poll
	dueAt    time.Duration
	idle     bool // all replicas sleep, as they did at the poll before
	nextFull bool // the next poll asks for all shards
	nextSoon bool // the next poll follows this one after catchUpPollInterval

	everFull  bool
	fullSeq   uint64        // eventSeq of the last full poll that was answered
	fullAt    time.Duration // when the last full poll started
	askedAt   time.Duration // when the last poll of any kind started
	idleUntil time.Duration // a large cluster counts as idle until then
	changedAt time.Duration // when a step was last under way, or a node or leader was missing
	recordsAt time.Duration // when the records were last read
	overlapAt time.Duration // when the directory was last read because shards overlap
}

// pollWithin makes a poll start within pause.
func (d *Driver) pollWithin(pause time.Duration) {
	p := &d.poll
	if p.inFlight {
		p.nextSoon = p.nextSoon || pause < fullPollIntervalMin
		return
	}
	due := d.env.Now() + pause
	if p.timer != nil {
		if p.dueAt <= due {
			return
		}
		p.timer.Stop()
	}
	p.dueAt = due
	run := d.leadership.run
	p.timer = d.env.AfterFunc(pause, d.queue, func() {
		// A timer that was stopped too late finds that another one is due.
		if d.leadership.run == run && !p.inFlight && p.timer != nil && p.dueAt == due {
			p.timer = nil
			d.startPoll()
		}
	})
}

// fullPollInterval returns the pause between polls for all shards, and between whole decisions. It
// grows with the number of shards, so both take a small part of one core. In between, nodes are
// only asked whether they are live, and whether any replica has something to do.
func (d *Driver) fullPollInterval() time.Duration {
	interval := fullPollIntervalMin * time.Duration(d.shards.weight())
	idle := d.poll.idle || d.env.Now() < d.poll.idleUntil
	if idle && d.initial.wanted == 0 { // else new shards are to be split again
		return max(interval, idleFullPollInterval)
	}
	if d.isStable() {
		return max(interval, min(stableSlowdown*interval, stableIntervalMax))
	}
	return interval
}

// isStable is false as soon as any poll finds trouble with a node, so faults are handled no later.
func (d *Driver) isStable() bool {
	return len(d.shards.sorted) >= partialDecisionMin && d.poll.fullAt >= d.poll.changedAt+stableAfter &&
		d.initial.wanted == 0 && !d.gatherer.Active()
}

// pollScope returns the shards that the next poll is for: all, which is nil, once per fullPollInterval, and in
// between those that wait for learners. quiet: there is none, and nobody needs to be asked, because all nodes
// are live and idle.
func (d *Driver) pollScope(now time.Duration) (only []shard.ID, quiet bool) {
	p := &d.poll
	if p.nextFull || !p.everFull || now >= p.fullAt+d.fullPollInterval() {
		return nil, false
	}
	if only = d.waitingShards(); len(only) > 0 || d.fullPollInterval() == fullPollIntervalMin {
		return only, false
	}
	quiet = p.idle && now < p.askedAt+idlePollInterval && d.cluster.Quiet()
	for _, n := range d.nodes.byID { //order-free: all must be live
		quiet = quiet && (n.isLive(now) || !n.isExpected())
	}
	return []shard.ID{shard.MetaID}, quiet
}

// waitingShards returns the shards whose next step waits for a learner, or for what an operator's merge needs. An idle cluster has none: a leader with a
// learner does not sleep.
func (d *Driver) waitingShards() (ids []shard.ID) {
	if d.plan == nil || d.poll.idle {
		return nil
	}
	for _, s := range d.shards.sorted {
		if d.plan.WaitsForLearners(&s.Shard) || s.Pair != nil && s.Pair.Requested {
			ids = append(ids, s.Descriptor.ID)
		}
	}
	return ids
}

// startPoll asks nodes for reports.
func (d *Driver) startPoll() {
	p := &d.poll
	p.nextSoon = false
	now := d.env.Now()
	only, quiet := d.pollScope(now)
	if only == nil {
		p.nextFull, p.everFull, p.fullAt = false, true, now
	}
	if v := d.cluster.RecordsVersion(); only == nil || now >= p.recordsAt+fullPollIntervalMin && (v == 0 || v != d.recordsRead.version) {
		p.recordsAt = now
		d.pollRecords(v)
	}
	if quiet {
		d.nodes.stayLive(now)
		d.decideAfterPoll(only)
		return
	}
	wasIdle := p.idle
	p.askedAt = now
	p.inFlight = true
	p.serial++
	d.eventSeq++
	serial, startedSeq, run := p.serial, d.eventSeq, d.leadership.run
	finish := func(reports []Report) {
		if !p.inFlight || p.serial != serial {
			return // it timed out
		}
		p.deadline.Stop()
		p.inFlight = false
		d.mergeReports(reports, only, startedSeq)
		p.once = true
		switch large := d.shards.weight() > 1; {
		case p.idle && large:
			p.idleUntil = d.env.Now() + idlePollInterval + briefWork
		case p.idle && wasIdle:
			only = nil // what is known of all shards still holds
		}
		d.decideAfterPoll(only)
	}
	p.deadline = d.env.AfterFunc(pollTimeout, d.queue, func() {
		if d.leadership.run == run {
			finish(nil)
		}
	})
	var limits map[shard.NodeID]uint64
	if d.plan != nil {
		limits = d.plan.SnapshotLimits()
	}
	d.cluster.Reports(only, limits, func(reports []Report) {
		d.submit(run, func() { finish(reports) })
	})
}

// decideAfterPoll decides for the shards in only, or for all if it is nil or there are few, and arranges the next
// poll.
func (d *Driver) decideAfterPoll(only []shard.ID) {
	if only != nil && len(d.shards.sorted) >= partialDecisionMin && d.plan != nil {
		d.decideFor(only)
	} else {
		d.decide()
	}
	d.cleanDirectory(d.env.Now())
	d.scheduleNextPoll()
}

func (d *Driver) scheduleNextPoll() {
	pause := env.UntilNext(d.env, fullPollIntervalMin) // with other periodic work
	if d.poll.nextSoon || d.poll.nextFull || pause > catchUpPollInterval && len(d.waitingShards()) > 0 {
		pause = catchUpPollInterval
	}
	// A poll for some shards does not delay the next one for all.
	if untilFull := d.poll.fullAt + d.fullPollInterval() - d.env.Now(); untilFull < pause {
		pause = max(untilFull, catchUpPollInterval/4)
	}
	d.pollWithin(pause)
}

// mergeReports processes the reports of the poll that started at startedSeq, for the shards in
// only, or for all if it is nil. A shard whose step is in flight, or has ended since the poll
// started, stays as it is, because the report may be older.
func (d *Driver) mergeReports(reports []Report, only []shard.ID, startedSeq uint64) {
	now := d.env.Now()
	slices.SortFunc(reports, func(a, b Report) int { return cmp.Compare(a.Node, b.Node) })
	answered := make(map[shard.NodeID]bool, len(reports))
	added := false
	d.poll.idle = true
	for _, report := range reports {
		answered[report.Node] = true
		d.nodeAnswered(&report, now)
		if only == nil {
			d.nodes.get(report.Node).fullSeq = startedSeq
		}
		for i := range report.Replicas {
			r := &report.Replicas[i]
			if r.Descriptor.ID == 0 {
				continue // not initialized: it knows nothing of its shard
			}
			s, isNew := d.shards.get(&r.Descriptor)
			added = added || isNew
			s.lastSeen = now
			d.poll.idle = d.poll.idle && !r.Snapshot.Measuring
			if s.InFlight == nil && s.steps.endedSeq < startedSeq {
				s.takeReport(report.Node, r, startedSeq, now)
			}
		}
	}
	if added {
		d.shards.sort()
	}
	for _, s := range d.selectShards(only) {
		// A node that answered without reporting that it leads does not lead. If it did not
		// answer, it keeps its leaders while it counts as live: if they seemed gone, others would
		// be moved to it.
		if s.leaderSeq != startedSeq && s.InFlight == nil && s.steps.endedSeq < startedSeq && answered[s.Leader] {
			s.Leader, s.Progress = 0, nil
		}
		if added || s.Leader == 0 || s.InFlight != nil || s.InBackoff || s.Relocation != nil || s.Pair != nil {
			d.poll.changedAt = now
		}
	}
	d.findAbsorbed(now)
	if only == nil && len(reports) > 0 {
		d.poll.fullSeq = startedSeq
		d.addListedNodes()
		d.findGivenUp(now)
	}
	for id, n := range d.nodes.byID { //order-free: all must have answered
		d.poll.idle = d.poll.idle && (answered[id] || !n.isExpected())
		troubled := !answered[id] || n.stopping || n.indexing || len(n.slowPeers) > 0 || n.record.State != shard.Serving
		if troubled && n.isExpected() {
			d.poll.changedAt = now
		}
	}
	if len(reports) > 0 {
		d.countSilence(now, answered)
	}
	d.forgetShards(now)
}

// selectShards returns the known shards in only, or all if it is nil.
func (d *Driver) selectShards(only []shard.ID) []*shardState {
	if only == nil {
		return d.shards.sorted
	}
	var selected []*shardState
	for _, id := range only {
		if s := d.shards.byID[id]; s != nil {
			selected = append(selected, s)
		}
	}
	return selected
}

// takeReport updates s from one replica's report. The leader's report counts. If several replicas
// believe that they lead, the one in the newest term does. It has applied all that its term began
// with. Without a leader the newest descriptor of any replica counts.
func (s *shardState) takeReport(node shard.NodeID, r *ReplicaReport, startedSeq uint64, now time.Duration) {
	switch {
	case r.Leading && r.Term >= s.leaderTerm:
		s.updateLoad(node, r, now)
		s.Descriptor = r.Descriptor
		s.Leader, s.leaderTerm, s.Commit, s.Progress, s.leaderSeq = node, r.Term, r.Commit, r.Progress, startedSeq
	case s.leaderSeq != startedSeq && r.Descriptor.Epoch.Newer(s.Descriptor.Epoch):
		s.Descriptor = r.Descriptor
	}
}

// forgetShards removes shards that no node has reported for forgetAfter.
func (d *Driver) forgetShards(now time.Duration) {
	var forgotten []*shardState
	for _, s := range d.shards.sorted {
		if s.InFlight == nil && now > s.lastSeen+forgetAfter {
			forgotten = append(forgotten, s)
		}
	}
	if len(forgotten) > 0 {
		d.dropShards(forgotten)
	}
}
