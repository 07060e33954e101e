package sim

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var standbyScenarios = addScripts(map[string]scripted{
	"StandbyAndBack":          {withStandby(standbyAndBack), standbyLoad},
	"StandbyKilled":           {withStandby(standbyKilled), standbyLoad},
	"StandbyFallsBehind":      {withStandby(standbyFallsBehind), standbyWithGC},
	"StandbyCrossesGap":       {withStandby(standbyCrossesGap), standbyIdle},
	"StandbyAcceptsLoss":      {withStandby(standbyAcceptsLoss), standbyLoad},
	"StandbyLossMidReplay":    {withStandby(standbyLossMidReplay), standbyLoad},
	"StandbyKeepsWatches":     {withStandby(standbyKeepsWatches), standbyIdle},
	"StandbyOnFullDisks":      {withStandby(standbyOnFullDisks), standbyIdle},
	"StandbyFounded":          {withStandby(standbyFounded), func(cfg *Config) { cfg.Bootstrap = new(true) }},
	"StandbyHasTwoProcesses":  {withStandby(standbyHasTwoProcesses), standbyIdle},
	"StandbyMidCopy":          {withStandby(standbyMidCopy), standbyIdle},
	"StandbyMidReplay":        {withStandby(standbyMidReplay), standbyIdle},
	"StandbyWithALaggingNode": {withStandby(standbyWithALaggingNode), standbyIdle},
	"StandbyMergeInPromotion": {withStandby(standbyMergeInPromotion), standbyIdle},

	"PinnedStandbyKilled":        {withStandby(pinned(standbyKilled)), standbyLoad},
	"PinnedStandbyFallsBehind":   {withStandby(pinned(standbyFallsBehind)), standbyWithGC},
	"PinnedStandbyAcceptsLoss":   {withStandby(pinned(standbyAcceptsLoss)), standbyLoad},
	"PinnedStandbyLossMidReplay": {withStandby(pinned(standbyLossMidReplay)), standbyLoad},
	"PinnedStandbyOnFullDisks":   {withStandby(pinned(standbyDepositsOnFullDisks)), standbyIdle},
})

func TestStandbyScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, standbyScenarios)
}

var standbyCrashScenarios = addScripts(map[string]scripted{
	"StandbyUnderFaults":      {withStandby(standbyUnderFaults), standbyFaults},
	"StandbyWithFaultyClocks": {withStandby(standbyUnderFaults), standbyClocks},
	"StandbyLosesPower":       {withStandby(standbyLosesPower), standbyIdle},
	"PinnedStandbyLosesPower": {withStandby(pinned(standbyLosesPower)), standbyIdle},
})

func TestStandbyScenariosWithCrashes(t *testing.T) {
	longWithoutRace(t)
	runScripts(t, standbyCrashScenarios)
}

func standbyIdle(cfg *Config) {
	cfg.Workload.Concurrent, cfg.Workload.RawClientInterval = 0, 1000*time.Hour
}

func standbyLoad(cfg *Config) {
	w := cfg.Workload
	w.Think, w.Transactions, w.Watchers = 100*time.Millisecond, 20, 1
	w.LeaseInterval, w.LargeDeleteInterval = 300*time.Millisecond, 2*time.Second
	cfg.Nodes, cfg.Faults = 4, new(FaultsOf(SplitShard, MoveReplica, MergeShards, TransferLeader))
}

func standbyWithGC(cfg *Config) {
	standbyLoad(cfg)
	cfg.GC = &GCConfig{Retention: time.Second, VersionsPerSecond: 50_000}
}

func standbyFaults(cfg *Config) {
	standbyLoad(cfg)
	cfg.GC = nil
	*cfg.Faults |= FaultsOf(CrashNode, CrashAfterSend, PartitionNodes, DropFrames, DuplicateFrames, DelayFrames,
		PauseNode, BreakStreams, SlowDisk, SlowRounds)
}

func standbyClocks(cfg *Config) {
	standbyLoad(cfg)
	cfg.FaultyClocks = true
}

// standbyFounded founds both clusters on one node each, as `kiloraft init` does.
func standbyFounded(x *clusterPair) {
	x.requireRefusals(x.standby, true)
	x.shareHistory()
	x.followFor(time.Second)
	x.promote()
	x.promote()
}

// standbyMidCopy is read at the revision of a copy that lacks keys. The copy then resumes at a later one.
func standbyMidCopy(x *clusterPair) {
	x.complete(func(p *standbyProcess) {
		p.attach()
		target := p.at(p.source).newest()
		p.stage(&pb.Piece{Seal: &pb.Checkpoint{Revision: uint64(target)}}, p.difference(target)[:pieceRows])
	})
	err := x.process(x.Script).try((*standbyProcess).verify)
	x.Require(errors.Is(err, shard.ErrStandby), "a read of a partial copy is not refused: %v", err)
	deleted := x.DeleteAll(shard.Span{Start: shard.UserSpan().Start, End: x.middleKey()})
	x.Until("the copied keys are deleted", func() bool { return deleted.Outcome == done })
	x.followFor(0)
}

// standbyHasTwoProcesses lets one process seal a revision after another has discarded its first piece.
func standbyHasTwoProcesses(x *clusterPair) {
	x.followFor(0)
	x.Fill(shard.UserSpan())
	x.complete(func(p *standbyProcess) {
		rows, seal := p.missingRows()
		p.stage(&pb.Piece{}, rows[:pieceRows])
		x.complete((*standbyProcess).attach)
		err := p.try(func(p *standbyProcess) { p.stage(&pb.Piece{Seal: seal}, rows[pieceRows:]) })
		p.verify()
		x.Require(errors.Is(err, shard.ErrConflict), "the first process is not told of the second: %v", err)
	})
	x.followFor(0)
}

// standbyMidReplay has two pieces with the same keys. Before each replay a shard splits, after the rows were divided,
// and the standby is asked for the revision that is not whole yet.
func standbyMidReplay(x *clusterPair) {
	x.followFor(0)
	x.Fill(shard.UserSpan())
	x.Fill(shard.UserSpan())
	splitKeys := x.run.workload.keys[1:4]
	x.beforeSend = func(c shard.Command) {
		if c.Kind != role.KindReplay || len(splitKeys) == 0 {
			return
		}
		x.scriptOf(x.standby).Split(splitKeys[0])
		splitKeys = splitKeys[1:]
		x.requireRefusals(x.standby, true)
		_ = x.process(x.Script).try(func(p *standbyProcess) { // it may be refused, but not wrong
			p.verifyAt(shard.Revision(x.standby.record.Target.Revision))
		})
	}
	x.complete(func(p *standbyProcess) {
		rows, seal := p.missingRows()
		n := len(rows) * 3 / 4
		p.stage(&pb.Piece{}, rows[:n])
		p.stage(&pb.Piece{Seal: seal}, rows[n:])
	})
	x.Require(len(splitKeys) == 0, "too few replays have met a split")
	x.complete((*standbyProcess).verify)
}

// standbyMergeInPromotion asks a shard that still follows to absorb one that serves, and to split again. After the
// promotion all commands arrive once more, the oldest last.
func standbyMergeInPromotion(x *clusterPair) {
	x.shareHistory()
	x.followFor(0)
	x.complete(func(p *standbyProcess) { p.promoteUpTo(pb.Step_DEMOTE) })
	x.punctual = true
	s, asked := x.scriptOf(x.standby), false
	x.beforeSend = func(c shard.Command) {
		if c.Kind == role.KindAssign && bytes.Equal(c.Key, shard.UserSpan().Start) && !asked {
			asked = true
			m := s.requestFirstMerge()
			s.Until("the merge is answered", func() bool { return m.answered })
			s.Split(m.border)
		}
	}
	x.complete(func(p *standbyProcess) { p.promoteUpTo(pb.Step_DECIDE) })
	x.beforeSend = nil
	x.Require(asked, "no merge was asked for")
	requireService := func(p *standbyProcess) {
		err := p.try(func(p *standbyProcess) { p.at(p.standby).scan(shard.Command{}) })
		p.Require(!errors.Is(err, shard.ErrStandby), "a shard is left behind by the promotion")
		endUnlessNil(err)
	}
	x.complete(requireService)
	for _, c := range slices.Backward(x.standby.sent) {
		_, _ = x.process(x.Script).at(x.standby).send(c) // most are refused
	}
	x.complete(requireService)
	x.source, x.standby = x.standby, x.source
	x.promote()
}

// standbyWithALaggingNode reads as etcd's API does on all nodes of the former source, after a write to the new one. One
// of them has replicas that know nothing of the switchover, and are closed up to the last revision.
func standbyWithALaggingNode(x *clusterPair) {
	x.shareHistory()
	x.followFor(0)
	x.punctual = true
	former, all := x.source, shard.UserSpan()
	c := former.cluster
	x.complete(func(p *standbyProcess) { p.promoteUpTo(pb.Step_FENCE) })
	last := shard.Revision(former.record.Position.Revision)
	lagging := c.nodes[0]
	if leader, _ := c.leaderOf(shard.MetaID); leader == lagging {
		lagging = c.nodes[1]
	}
	x.Until("the node is closed", func() bool { return lagging.store().LocalReader().State(all).Closed >= last })
	c.stallTransport(c.linksTo(lagging), scriptTimeout)
	x.promote()
	written := x.source.workload.observed.newestRevision()
	x.Require(lagging.store().LocalReader().State(all).Closed == last && written > last, "the node does not lag")
	for _, n := range c.nodes {
		var err error
		answered := false
		n.node.AskNewestRevision(func(newest shard.Revision, refusal error) {
			if err, answered = refusal, true; err == nil {
				former.workload.clientAt(n).scanThrough(n, all, newest, func(err error) {
					if err == nil {
						former.checker.Fail("a former source serves a stale read: %s reads revision %d after %d",
							n.Name, newest, written)
					}
				})
			}
		})
		x.Until("the node answers", func() bool { return answered })
		x.Sleep(100 * time.Millisecond)
		x.Require(errors.Is(err, shard.ErrStandby), "a former source serves a stale read: %s returns %v", n.Name, err)
	}
	c.stallTransport(c.linksTo(lagging), 0)
	x.followFor(0)
	x.promote()
}

// standbyAndBack cancels two promotions, completes a third, and returns without a copy.
func standbyAndBack(x *clusterPair) {
	x.shareHistory()
	x.startFaults()
	x.requireRefusals(x.standby, true)
	x.followFor(time.Second)
	var cancelled uint64
	for _, step := range []pb.Step{pb.Step_FENCE, pb.Step_DEMOTE} {
		x.complete(func(p *standbyProcess) { p.promoteUpTo(step) })
		x.complete(func(p *standbyProcess) { p.lift(cancelled) })
		x.requireRefusals(x.source, step == pb.Step_DEMOTE)
		cancelled = x.standby.record.Attempt
		x.complete((*standbyProcess).cancel)
		x.Fill(shard.UserSpan())
	}
	for range 2 {
		x.promote()
		x.followFor(time.Second)
	}
}

// standbyKilled does the same with processes that are killed at every step.
func standbyKilled(x *clusterPair) {
	x.kills = make(map[string]int)
	standbyAndBack(x)
}

// standbyLosesPower crashes all nodes of a cluster after each step of a copy and a promotion.
func standbyLosesPower(x *clusterPair) {
	x.shareHistory()
	x.kills, x.powerFails = make(map[string]int), true
	x.complete((*standbyProcess).follow)
	x.Fill(shard.UserSpan())
	x.promote()
	x.kills = nil
	x.promote()
}

// standbyUnderFaults has nodes that crash and are cut off. Promotions race cancellations.
func standbyUnderFaults(x *clusterPair) {
	x.shareHistory()
	if x.run.loop.chance(500) {
		x.followFor(0) // or the copy may outlast the crashes
	}
	x.startFaults()
	for _, s := range []*site{x.source, x.standby} {
		x.After(15*time.Second, s.nemesis.ChangesOnly)
		x.After(30*time.Second, func() { s.cluster.net.faults = NetworkFaults{} })
	}
	for range 2 {
		x.followFor(time.Second)
		cancels := 2
		x.repeat(300*time.Millisecond, func(p *standbyProcess) {
			if cancels > 0 {
				cancels--
				p.cancel()
			}
		})
		x.promote()
	}
}

// standbyFallsBehind takes a difference after the source has compacted its position, and collects garbage.
func standbyFallsBehind(x *clusterPair) {
	x.shareHistory()
	x.startFaults()
	x.followFor(500 * time.Millisecond)
	floor := x.standby.record.Floor
	x.DeleteAll(shard.UserSpan())
	x.complete(func(p *standbyProcess) {
		p.record = p.at(p.standby).settle()
		for complete := true; complete; p.Sleep(500 * time.Millisecond) {
			_, complete = p.events(p.at(p.source).newest())
		}
	})
	x.kills = make(map[string]int)
	x.followFor(500 * time.Millisecond)
	x.Require(x.standby.record.Floor > floor, "the history has a gap, and its floor is still %d", floor)

	x.kills = nil
	x.Fill(shard.UserSpan())
	key := x.middleKey()
	versions := x.run.checker.writes.model.versions[string(key)]
	shadowed := versions[len(versions)-1].ownRevision()
	x.Fill(shard.UserSpan())
	for x.followFor(0); x.standby.holds(key, shadowed); {
		x.followFor(500 * time.Millisecond)
	}
	x.Require(x.standby.cluster.replicasCompared() > 0, "no digests were compared")
}

// standbyCrossesGap stops a difference when one shard has its revision, so all nodes know of it. The other shard must
// not answer from a history with a gap, or count by it.
func standbyCrossesGap(x *clusterPair) {
	x.followFor(time.Second)
	x.punctual = true
	deleted := x.DeleteAll(shard.UserSpan())
	x.Until("all keys are deleted", func() bool { return deleted.Outcome == done })
	x.Fill(shard.UserSpan())
	var target shard.Revision
	for x.kills = make(map[string]int); x.standby.checker.gcThresholdMax < deleted.Result.Revision; {
		_ = x.process(x.Script).try(func(p *standbyProcess) { // it is killed
			p.attach()
			target = p.at(p.source).newest()
			seal := &pb.Checkpoint{Revision: uint64(target)}
			p.stage(&pb.Piece{Seal: seal, EndsDifference: true}, p.difference(target))
		})
	}
	x.Sleep(time.Second)
	span := x.standby.cluster.shards()[2].Span
	for _, at := range []shard.Revision{target, deleted.Result.Revision} {
		count := shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End, Revision: at, CountOnly: true}
		if res, err := x.process(x.Script).at(x.standby).send(count); err == nil {
			x.standby.checker.checkCount(span, at, res[0].Count)
		}
	}
	x.followFor(0)
}

// holds reports whether a node stores a version of a key up to a revision.
func (s *site) holds(key []byte, upTo shard.Revision) (held bool) {
	for n := range s.cluster.servingNodes {
		v := n.engine.NewView()
		_, _, _, found, err := v.VersionAt(key, upTo)
		s.checker.check(errors.Join(err, v.Close()))
		held = held || found
	}
	return held
}

// standbyAcceptsLoss is promoted while it has a part of a revision.
func standbyAcceptsLoss(x *clusterPair) {
	x.loseSourceWhen(func(r *pb.Record) bool { return r.Staged > r.Sealed+1 })
}

// standbyLossMidReplay is promoted while its shards have a part of a revision.
func standbyLossMidReplay(x *clusterPair) {
	x.loseSourceWhen(func(r *pb.Record) bool { return r.Dropped < r.Replayed && r.Replayed+1 < r.Sealed })
}

func (x *clusterPair) loseSourceWhen(now func(*pb.Record) bool) {
	x.startFaults()
	x.followFor(time.Second)
	x.Fill(shard.UserSpan())
	x.repeat(20*time.Millisecond, (*standbyProcess).follow)
	x.Until("the standby is within a revision", func() bool { return now(x.standby.record) })
	x.stopProcesses()
	x.source.workload.Stop()
	x.standby.losePower()
	x.kills = make(map[string]int)
	x.complete((*standbyProcess).acceptLoss)
	x.complete((*standbyProcess).verify)

	position := shard.Revision(x.standby.record.Position.Revision)
	x.scriptOf(x.standby).Fill(shard.UserSpan())
	quiet := shard.Span{Start: shard.UserKey([]byte("\xffunused")), End: shard.UserSpan().End}
	for _, span := range []shard.Span{shard.UserSpan(), quiet} {
		for _, after := range []shard.Revision{position, position + 50} {
			w := x.standby.watch(span, after, x.standby.workload.observed.newestRevision())
			x.Until("an old watch is answered", func() bool { return w.ended || w.closed > after })
			x.Require(w.closed == after, "an old watcher is not told: %v", w)
		}
	}
	x.standby.workload.Start()
	x.Sleep(time.Second)
}

// standbyKeepsWatches resumes a watch from before each planned promotion, and keeps a lease through both.
func standbyKeepsWatches(x *clusterPair) {
	x.shareHistory()
	x.followFor(0)
	const lease, ttl = 7, 6 * time.Second
	x.complete(func(p *standbyProcess) {
		p.at(p.source).do(shard.Command{Kind: shard.KindGrant, Leases: &shard.LeaseRequest{ID: lease, TTL: ttl}})
	})
	x.Sleep(ttl / 2) // the source's record keeps this age
	copied := shard.Revision(x.standby.record.Position.Revision)
	for range 2 {
		x.complete(func(p *standbyProcess) {
			sent, q := x.run.loop.fastestNow(), &shard.LeaseRequest{IDs: []shard.LeaseID{lease}}
			if p.source.run != x.run {
				p.at(p.source).do(shard.Command{Kind: shard.KindKeepAlive, Leases: q})
				p.source.checker.check(p.source.checker.writes.leases.keptAlive(lease, sent))
			}
		})
		x.scriptOf(x.source).DeleteAll(shard.UserSpan())
		old := x.source.watch(shard.UserSpan(), copied, copied)
		x.scriptOf(x.source).UntilApplied(shard.KindSweep, nil)
		x.promote()
		x.Until("the watch of the former source ends", func() bool { return old.ended })
		newest := x.source.workload.observed.newestRevision()
		w := x.source.watch(shard.UserSpan(), copied, newest)
		x.Until("the watch resumes", func() bool { return w.ended || w.closed >= newest })
		x.Require(!w.ended && len(w.delivered) > 0, "a watch does not resume: %v", w)
	}
}

// standbyOnFullDisks stores no further piece, but replays the sealed ones and can be promoted.
func standbyOnFullDisks(x *clusterPair) {
	x.followFor(0)
	x.Fill(shard.UserSpan())
	x.repeat(20*time.Millisecond, (*standbyProcess).follow)
	x.Until("pieces are sealed", func() bool { return x.standby.record.Replayed < x.standby.record.Sealed })
	x.stopProcesses()
	sealed := x.standby.record
	for _, n := range x.standby.cluster.nodes {
		n.disk.free.Store(reserveBytes)
	}
	x.Fill(shard.UserSpan())
	x.Sleep(8 * time.Second)
	err := x.process(x.Script).try((*standbyProcess).follow)
	r := x.standby.record
	x.Require(errors.As(err, new(*shard.DiskFullError)) && r.Staged == sealed.Staged,
		"a full disk takes pieces: %v", err)
	x.Require(r.Position.Revision == sealed.Target.Revision, "sealed pieces are not replayed")
	for _, n := range x.standby.cluster.nodes {
		n.disk.free.Store(exhaustedBytes)
	}
	x.Sleep(8 * time.Second)
	x.complete((*standbyProcess).acceptLoss)
	x.complete((*standbyProcess).verify)
}

func (x *clusterPair) startFaults() {
	x.source.nemesis.Start()
	x.standby.nemesis.Start()
}

// followFor lets two processes compete for some time, beside a node that settles the record. Then one catches up.
func (x *clusterPair) followFor(d time.Duration) {
	x.repeat(100*time.Millisecond, (*standbyProcess).follow)
	x.repeat(300*time.Millisecond, (*standbyProcess).follow)
	x.repeat(200*time.Millisecond, func(p *standbyProcess) { p.at(p.standby).settle() })
	x.Sleep(d)
	x.stopProcesses()
	x.complete((*standbyProcess).follow)
}

// promote exchanges source and standby, by two processes that compete.
func (x *clusterPair) promote() {
	promote := func(p *standbyProcess) { p.promoteUpTo(pb.Step_DECIDE) }
	x.repeat(time.Second, promote)
	x.complete(promote)
	x.stopProcesses()
	x.Require(standbykeeper.Serves(x.standby.record), "a promotion has returned early")
	x.source, x.standby = x.standby, x.source
	x.source.workload.leases = x.standby.workload.leases
	x.requireRefusals(x.standby, true)
	x.scriptOf(x.source).Fill(shard.UserSpan())
}

// requireRefusals requires that a cluster takes no write and renews no lease. A standby has no latest state either.
func (x *clusterPair) requireRefusals(s *site, standby bool) {
	commands := []shard.Command{
		{Kind: shard.KindPut, Key: x.middleKey(), Value: []byte("refused")},
		{Kind: shard.KindKeepAlive, Leases: &shard.LeaseRequest{IDs: []shard.LeaseID{max(s.workload.leases[0], 1)}}},
	}
	if standby {
		commands = append(commands, shard.Command{Kind: shard.KindAllocate})
		for _, d := range s.cluster.shards()[1:] {
			commands = append(commands, shard.Command{Kind: shard.KindScan, Start: d.Span.Start, End: d.Span.End})
		}
	}
	for _, c := range commands {
		x.complete(func(p *standbyProcess) {
			_, err := p.at(s).send(c)
			p.Require(err != nil, "%s is %s, and serves a %s", s.name, standbykeeper.StateName(s.record), c.Kind.Name())
			if !errors.Is(err, shard.ErrStandby) {
				endUnlessNil(err)
			}
		})
	}
}
