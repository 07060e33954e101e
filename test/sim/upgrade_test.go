package sim

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The binaries of the scenarios differ in a command, and in how puts are applied.
const (
	oldBinary = clusterversion.Oldest
	newBinary = clusterversion.ForTests
)

// upgradeScenario is a script with its cluster. By default that has three nodes with oldBinary.
type upgradeScenario struct {
	script func(upgrade)
	adjust func(*Config) // may be nil
}

var upgradeScenarios = map[string]upgradeScenario{
	"RollForwardAndBack":    {script: rollForwardAndBack},
	"OldLeaderNewFollowers": {script: oldLeaderNewFollowers},
	"SnapshotBothWays":      {script: snapshotBothWays},
	"FinalizeWithNodeDown":  {script: finalizeWithNodeDown},
	"AgedStoreOpens": {agedStoreOpens, func(cfg *Config) {
		cfg.GC = &GCConfig{Retention: time.Second, VersionsPerSecond: 50_000}
		cfg.Workload.ValueBytes, cfg.Workload.Keys, cfg.Workload.Transactions, cfg.Workload.LeaseInterval = 2<<10, 24, 20, 100*time.Millisecond
	}},
	"CheckpointsAndQuietWatches": {checkpointsAndQuietWatches, func(cfg *Config) {
		cfg.GC = &GCConfig{Retention: time.Second, VersionsPerSecond: 50_000}
		cfg.UserShards, cfg.Workload.LeaseInterval, cfg.Workload.Watchers = 1, 500*time.Millisecond, 1
		cfg.Workload.BasicOpsOnly, cfg.Workload.Concurrent = true, 1 // no client asks for a compaction
	}},
	"SharedLeaseEnds": {sharedLeaseEnds, func(cfg *Config) {
		cfg.Binaries, cfg.UserShards, cfg.Workload.Concurrent = []clusterversion.Version{newBinary}, 1, 0
		cfg.Workload.RawClientInterval = 1000 * time.Hour // scans would find keys that the workload has not written
	}},
	"BundlesThroughUpgrade": {bundlesThroughUpgrade, func(cfg *Config) {
		cfg.Workload.Keys, cfg.Workload.Transactions, cfg.Workload.Watchers = 24, 20, 1
	}},
	"OutboxThroughUpgrade":        {outboxThroughUpgrade, func(cfg *Config) { cfg.Outbox = true }},
	"AddsThroughUpgrade":          {addsThroughUpgrade, func(cfg *Config) { cfg.Adds = true }},
	"ReservationsThroughUpgrade":  {script: reservationsThroughUpgrade},
	"ValidationsThroughUpgrade":   {validationsThroughUpgrade, func(cfg *Config) { cfg.Readers, cfg.Workload.Keys = true, 24 }},
	"TokensThroughUpgrade":        {tokensThroughUpgrade, withMembers(3, 1)},
	"RecordFollowsMigratedStores": {script: recordFollowsMigratedStores},
	"GoesBackDuringFinalize":      {script: goesBackDuringFinalize},
	"OldNodeJoinsDuringFinalize": {oldNodeJoinsDuringFinalize, func(cfg *Config) {
		cfg.Nodes, cfg.Bootstrap = 5, new(true)
	}},
	"LimitsWithoutMeta":  {limitsWithoutMeta, func(cfg *Config) { cfg.Binaries = []clusterversion.Version{newBinary} }},
	"RecoverKeepsLimits": {recoverKeepsLimits, func(cfg *Config) { cfg.Binaries = []clusterversion.Version{newBinary} }},

	"LeaderLostBetweenPhases":      {script: leaderLostBetweenPhases},
	"CrashBeforeRatchet":           {script: crashBeforeRatchet},
	"OldDiskImageReturns":          {script: oldDiskImageReturns},
	"DiskGoesBackAfterFinalize":    {diskGoesBackAfterFinalize, func(cfg *Config) { cfg.Workload.ValueBytes, cfg.Workload.Concurrent = 8<<10, 3 }},
	"RetryAcrossFinalize":          {script: retryAcrossFinalize},
	"OldClientAfterFinalize":       {oldClientAfterFinalize, func(cfg *Config) { cfg.Workload.Keys = 24 }},
	"RecoverOlderRecord":           {script: recoverOlderRecord},
	"RecoveredBesideOldNode":       {script: recoveredBesideOldNode},
	"RefusedStoreFinalizesNothing": {script: refusedStoreFinalizesNothing},
	"MixedFounders": {mixedFounders, func(cfg *Config) {
		cfg.Bootstrap, cfg.FoundedByList, cfg.Binaries = new(true), true, []clusterversion.Version{newBinary, oldBinary, newBinary}
	}},
	"TooOldBinaryEnds": {tooOldBinaryEnds, func(cfg *Config) { cfg.Binaries = []clusterversion.Version{clusterversion.Newest} }},
}

func (u upgradeScenario) config(t *testing.T, seed uint64) Config {
	cfg := config(t, seed)
	cfg.Nodes, cfg.Bootstrap, cfg.Binaries, cfg.GC = 3, new(false), []clusterversion.Version{oldBinary}, &GCConfig{}
	cfg.Workload = &WorkloadConfig{Clients: 2, Concurrent: 2, Keys: 6, ValueBytes: 40, Think: 60 * time.Millisecond, RawClientInterval: 100 * time.Millisecond}
	cfg.Scenario = Scripted(func(s *Script) {
		NewRawClient(s.run.workload, 200*time.Millisecond).putFutureValues()
		u.script(upgrade{s, s.run.cluster, &s.run.checker.versions})
	})
	if u.adjust != nil {
		u.adjust(&cfg)
	}
	return cfg
}

func TestUpgradeScenarios(t *testing.T) {
	cputest.Long(t)
	names := slices.Sorted(maps.Keys(upgradeScenarios))
	if raceDetector {
		names = names[:1]
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) { runSeed(t, scenarioConfig(t, firstSeed, name)) })
	}
}

// rollForwardAndBack is what the manual describes. Until the finalization every node can go back.
func rollForwardAndBack(u upgrade) {
	u.roll(newBinary, u.nodes...)
	u.roll(oldBinary, u.nodes...)
	u.roll(newBinary, u.nodes...)
	u.requireFuturePut("upgrade finalize")
	u.finalize()
	u.requireFuturePut("")
	u.requireNoWayBack(u.nodes[0])
}

// agedStoreOpens upgrades stores with tables, splits, leases, transactions and collected garbage, after a
// power failure.
func agedStoreOpens(u upgrade) {
	for range 4 {
		u.Sleep(time.Second)
		u.run.nemesis.splitShard()
	}
	u.Until("the stores have aged", func() bool { return u.checker.gcThresholdMax > 0 && len(u.checker.splits) > 0 })
	for _, n := range u.nodes {
		u.Require(n.engine.Stats().TableBytes > 0, "%s has no table", n.Name)
		n.Crash(false, 0)
	}
	for _, n := range u.nodes {
		u.restart(n, newBinary)
	}
	u.finalize()
}

// oldLeaderNewFollowers lets an old node lead new ones, and then a new node lead an old one.
func oldLeaderNewFollowers(u upgrade) {
	u.roll(newBinary, u.nodes[1:]...)
	u.setPaused("true")
	for _, leader := range u.nodes[:2] {
		u.leadAll(leader)
		u.Sleep(2 * time.Second)
		u.requireFuturePut("upgrade finalize")
	}
	u.requireRefusedFinalization("node 1 (n1:7400) runs Kiloraft sim, which supports cluster versions up to 14")
	u.setPaused("false")
}

// snapshotBothWays lets a new node get a snapshot from an old one, and an old node from a new one.
func snapshotBothWays(u upgrade) {
	const id = shard.MetaID + 1
	old, upgraded := u.nodes[0], u.nodes[2]
	u.setPaused("true")
	for _, pair := range [][2]*Node{{old, upgraded}, {upgraded, old}} {
		sender, receiver := pair[0], pair[1]
		had := u.crashWithLog(receiver, id)
		u.leadAll(sender)
		u.Until("the log is truncated", func() bool {
			r, _ := u.replica(sender, id)
			return r.Group().Status().First > had+2
		})
		upgraded.binary = newBinary
		receiver.Start()
		u.Until("a snapshot is installed", func() bool { return receiver.Serving() && receiver.node.Host().Stats().SnapshotsInstalled > 0 })
		u.Require(sender.node.Host().Stats().SnapshotsSent+uint64(sender.peers.Stats().SendingSnapshots) > 0, "%s has not sent the snapshot", sender.Name)
		u.Sleep(time.Second)
	}
	u.setPaused("false")
}

// crashWithLog crashes a node, and returns an index that its log of a shard does not exceed. A group's Status is up to a tick old,
// so the index is that of the other nodes a while later.
func (u upgrade) crashWithLog(n *Node, id shard.ID) (last uint64) {
	n.Crash(true, 0)
	u.Sleep(300 * time.Millisecond)
	for _, other := range u.nodes {
		if other != n {
			r, _ := u.replica(other, id)
			last = max(last, r.Group().Status().Last)
		}
	}
	return last
}

// checkpointsAndQuietWatches passes a lease's checkpoint and a snapshot to an older node, and to the same node after the
// finalization. The stores have the records with which a watch of a quiet key begins below the GC threshold.
func checkpointsAndQuietWatches(u upgrade) {
	const id, lease, ttl, checkpointFlag = shard.MetaID + 1, 1 << 40, time.Hour, 1 << 2
	late, sender, k := u.nodes[0], u.nodes[1], u.run.workload.clients[0]
	ask := func(kind shard.Kind) []shard.Lease {
		var res shard.LeaseResult
		err := shard.ErrUndetermined
		k.core.Do(shard.Command{Kind: kind, Leases: &shard.LeaseRequest{ID: lease, IDs: []shard.LeaseID{lease}, TTL: ttl}}, scriptTimeout, func(r shard.Result, e error) {
			if err = e; e == nil {
				res, err = shard.DecodeLeaseResult(r.Value)
			}
		})
		u.Until("the lessor answers", func() bool { return err == nil })
		return res.Leases
	}
	u.roll(newBinary, u.nodes[1:]...)
	u.setPaused("true")
	ask(shard.KindGrant)
	for _, finalized := range []bool{false, true} {
		if finalized {
			u.roll(newBinary, late)
			u.finalize()
		}
		u.leadAll(sender)
		ask(shard.KindKeepAlive)
		u.Sleep(7 * time.Second)
		quiet := router.WatchOptions{Span: shard.Span{Start: shard.UserKey([]byte("\x00a")), End: shard.UserKey([]byte("\x00b"))}, After: u.run.workload.observed.newestRevision()}

		had := u.crashWithLog(late, id)
		u.Until("the log is truncated, and the revision collected", func() bool {
			r, _ := u.replica(sender, id)
			state, _ := r.State()
			return r.Group().Status().First > had+2 && state.GCThreshold > quiet.After+1
		})
		late.Start()
		u.Until("a snapshot is installed", func() bool { return late.Serving() && late.node.Host().Stats().SnapshotsInstalled > 0 })
		u.leadAll(late)

		remaining := ask(shard.KindTimeToLive)[0].Remaining
		u.Require(remaining < ttl-6*time.Second && remaining > ttl-time.Minute, "the lease has %v left", remaining)
		for _, n := range u.nodes {
			v := n.engine.NewView()
			record, _, found, err := v.Get(binary.BigEndian.AppendUint64([]byte("\x01lease/"), lease), shard.MaxRevision)
			u.Require(found && record[1]&checkpointFlag != 0, "%s has the lease's record %x: %v", n.Name, record, err)
			collected, err := n.engine.Collected(id)
			u.Require(errors.Join(err, v.Close()) == nil && collected != nil, "%s has the summary %+v: %v", n.Name, collected, err)
		}
		x := k.watch(quiet, func() {})
		x.requestProgress(u.run.workload.observed.newestRevision())
		u.Until("the watch is answered", func() bool { return x.ended || x.closed >= x.progress })
		u.Require(!x.ended, "the quiet watch has ended; finalized: %v", finalized)
	}
	u.run.checker.writes.leases.revokes[lease]++
	ask(shard.KindRevoke)
	u.setPaused("false")
}

// recordFollowsMigratedStores begins as a cluster does whose stores were migrated: they are at the oldest version, and
// the meta shard's record is not. A quorum raises the record, which a finalization could not do.
func recordFollowsMigratedStores(u upgrade) {
	late := u.nodes[2]
	late.Crash(true, 0)
	u.Require(u.versions.record.Active < oldBinary, "the record is at version %d from the start", u.versions.record.Active)
	for _, n := range u.nodes[:2] {
		u.restart(n, newBinary)
	}
	u.Until("the record has followed", func() bool { return u.versions.record.Active == oldBinary })
	u.Require(u.versions.record.Minimum == oldBinary, "the minimum has risen to %d", u.versions.record.Minimum)
	u.restart(late, newBinary)
	u.awaitLeaders()
	u.Sleep(time.Second)
	u.finalize()
}

func finalizeWithNodeDown(u upgrade) {
	u.roll(newBinary, u.nodes...)
	u.nodes[2].Crash(false, 0)
	u.requireRefusedFinalization("node 3 (n3:7400) is unreachable")
	u.nodes[2].Start()
	u.finalize()
}

// goesBackDuringFinalize takes a node back after the check, before it has raised its store.
func goesBackDuringFinalize(u upgrade) {
	late := u.nodes[2]
	u.roll(newBinary, u.nodes...)
	u.leadAll(u.nodes[0])
	u.beginFinalization()
	u.restart(late, oldBinary)
	u.Sleep(5 * time.Second)
	u.Require(u.versions.active == oldBinary, "version %d is active beside an old node", u.versions.active)
	u.requireFuturePut(shard.ErrBusy.Error())
	u.restart(late, newBinary)
	u.awaitActive()
}

// oldNodeJoinsDuringFinalize has an old node that was admitted and has not registered, and a new node
// that joins while the finalization waits for a member.
func oldNodeJoinsDuringFinalize(u upgrade) {
	members, slow, old, fresh := u.nodes[:3], u.nodes[2], u.nodes[3], u.nodes[4]
	old.Crash(false, 0)
	fresh.Crash(false, 0)
	u.Until("all shards have three voters", func() bool {
		return !slices.ContainsFunc(u.shards(), func(d shard.Descriptor) bool { return !hasEnoughVoters(&d) })
	})
	u.roll(newBinary, members...)
	u.leadAll(members[0])
	old.Start()
	u.Until("the old node is admitted", old.Serving)
	releaseOld := u.PauseIsolated(old)
	u.beginFinalization()
	releaseSlow := u.PauseIsolated(slow)
	u.Sleep(3 * time.Second)

	fresh.Start()
	u.Until("an old binary is refused", func() bool { return fresh.refusal != nil })
	u.Require(fresh.ID == 0 && strings.Contains(fresh.refusal.Error(), "versions up to 14 (Kiloraft 0.14.0), and the cluster was finalized at version 1000"), "node %d: %v", fresh.ID, fresh.refusal)
	u.restart(fresh, newBinary)
	u.Until("the new node has registered", func() bool { return u.versions.registeredAt[fresh.ID] > 0 })
	releaseSlow()
	u.Until("the version is active", func() bool { return u.versions.active == newBinary })

	releaseOld()
	u.Sleep(3 * time.Second)
	u.Require(u.versions.registeredAt[old.ID] == 0 && len(old.store().Replicas()) == 0, "the old node has become a member")
	u.restart(old, newBinary) // it was no member, so its store is no old image
	u.awaitActive()
}

// leaderLostBetweenPhases crashes the meta shard's leader when the minimum is written, and its successor
// when it has raised its store.
func leaderLostBetweenPhases(u upgrade) {
	u.roll(newBinary, u.nodes...)
	u.leadAll(u.nodes[0])
	u.beginFinalization()
	u.nodes[0].Crash(false, 0)
	var successor *Node
	u.Until("a raised node leads", func() bool {
		successor = u.Leader(shard.MetaID)
		return successor != nil && successor.node.ClusterVersions().Minimum == newBinary
	})
	u.nodes[0].Start()
	successor.Crash(false, 0)
	u.Sleep(time.Second)
	successor.Start()
	u.awaitActive()
	u.Sleep(time.Second)
}

// crashBeforeRatchet cuts the power of one node right after its format file is raised, and of another one right
// after its report.
func crashBeforeRatchet(u upgrade) {
	raised, reported := u.nodes[1], u.nodes[2]
	u.roll(newBinary, u.nodes...)
	u.leadAll(u.nodes[0])
	u.beginFinalization()
	reported.Crash(false, 0)
	u.Until("a store is raised", func() bool { return raised.engine.Gate().State().Minimum == newBinary })
	u.requireNoWayBack(raised)
	reported.Start()
	u.Until("a node reports the minimum", func() bool { return reported.Serving() && reported.node.ClusterVersions().Minimum == newBinary })
	u.requireNoWayBack(reported)
	u.awaitActive()
}

// oldDiskImageReturns starts a node on an image from before the finalization, with either binary. Its
// incarnation is the highest so far, as after some restarts by a supervisor.
func oldDiskImageReturns(u upgrade) {
	n := u.nodes[2]
	u.roll(newBinary, u.nodes...)
	image := n.disk.mem.CrashClone(vfs.CrashCloneCfg{})
	u.finalize()
	u.Sleep(time.Second)
	n.Crash(true, 0)
	own := n.disk.mem
	n.fromImage = true
	n.disk.replace(image)

	u.setIncarnation(n)
	u.restart(n, oldBinary)
	u.Sleep(3 * time.Second)
	for _, r := range n.store().Replicas() {
		u.Require(r.Leadership().Leader == 0, "the old binary follows a leader")
	}
	u.restart(n, newBinary)
	u.Until("the image is refused", func() bool { return n.refusal != nil || n.storeMinimum() > oldBinary })
	u.Require(n.storeMinimum() == oldBinary, "the image is raised")
	u.Require(errors.As(n.refusal, new(*clusterversion.OldStoreError)), "refused with %v", n.refusal)

	n.fromImage = false
	n.disk.replace(own)
	u.setIncarnation(n)
	n.Start()
}

// diskGoesBackAfterFinalize rolls a store back whose running start is from before the finalization.
func diskGoesBackAfterFinalize(u upgrade) {
	u.roll(newBinary, u.nodes...)
	u.finalize()
	u.setSetting(catalog.PlacementDeadAfter, "5s")
	for nemesis := u.run.nemesis; nemesis.refusedImages == 0; u.Sleep(500 * time.Millisecond) {
		nemesis.rollBackDisk()
	}
}

// retryAcrossFinalize repeats a write after the finalization, which must get the answer from before it. The
// clients get no answers meanwhile, so they do the same.
func retryAcrossFinalize(u upgrade) {
	u.roll(newBinary, u.nodes...)
	w, raw := u.run.workload, NewRawClient(u.run.workload, 0)
	o := raw.begin(shard.KindPut, w.keys[0], w.value(0))
	cmd := shard.Command{Kind: shard.KindPut, Key: w.keys[0], Value: []byte(o.Value), Retry: true,
		Op: shard.OpID{Session: raw.session, Sequence: 1 << 32}, StartRevision: w.observed.newestRevision()}
	attempt := func() (revision shard.Revision) {
		for revision == 0 {
			for _, n := range raw.believedLeaders(cmd.Key) {
				raw.send(n, cmd, func(p shard.Response) { revision = max(revision, p.Result.Revision) })
			}
			u.Sleep(300 * time.Millisecond)
		}
		return revision
	}
	o.Revision = attempt()
	raw.end(u.nodes[0], o, done, nil)
	for _, n := range u.nodes {
		for _, k := range w.clients {
			u.run.nemesis.blockFor([]link{{n.Name, k.env.name}}, 3*time.Second)
		}
	}
	u.finalize()
	again := attempt()
	u.Require(again == o.Revision, "the write has revision %d, and its retry %d", o.Revision, again)
	u.Sleep(2 * time.Second)
}

// oldClientAfterFinalize makes the routes of the clients stale, so that they get descriptors.
func oldClientAfterFinalize(u upgrade) {
	u.roll(newBinary, u.nodes...)
	u.finalize()
	for before := u.versions.descriptors; u.versions.descriptors < before+4; {
		u.run.nemesis.splitShard()
		u.Sleep(300 * time.Millisecond)
	}
}

// recoverOlderRecord removes the record, as a recovery of the meta shard from a replica that lacks it does.
func recoverOlderRecord(u upgrade) {
	u.roll(newBinary, u.nodes...)
	u.finalize()
	u.nodes[0].node.Router().Do(shard.Command{Kind: shard.KindDelete, Key: catalog.VersionKey()}, scriptTimeout, func(shard.Result, error) {})
	u.Until("the record is lost", func() bool { return u.versions.record.Minimum < oldBinary })
	u.requireFuturePut("")
	u.Until("the record is back", func() bool { return u.versions.record.Active == newBinary })
}

// recoveredBesideOldNode lets a leader read both versions at once, as after a recovery, while it has a connection
// to an old node. The leader's maintenance is slow.
func recoveredBesideOldNode(u upgrade) {
	leader, old := u.nodes[0], u.nodes[2]
	u.roll(newBinary, u.nodes[:2]...)
	u.setPaused("true")
	u.leadAll(leader)
	leader.env.Slow("node", 500*time.Millisecond)
	u.nodes[1].env.Slow("node", 5*time.Second)
	u.versions.found(newBinary)
	old.node.Catalog().RaiseClusterVersion(catalog.VersionRecord{Minimum: newBinary, Active: newBinary}, func(catalog.VersionRecord, error) {})
	u.Until("the leader reports the version", func() bool { return leader.node.ClusterVersions().Active == newBinary })
	leader.env.Slow("node", 0)
	u.restart(u.nodes[1], newBinary)
	u.restart(old, newBinary)
	u.awaitActive()
	u.setPaused("false")
}

// refusedStoreFinalizesNothing starts a raised store whose registration an older cluster refuses. That
// happens when the other stores were restored from images.
func refusedStoreFinalizesNothing(u upgrade) {
	n := u.nodes[2]
	u.roll(newBinary, u.nodes...)
	n.Crash(true, 0)
	own := n.disk.mem.CrashClone(vfs.CrashCloneCfg{})
	registered := false
	u.nodes[0].node.Catalog().RegisterNode(router.NodeRecord{ID: n.ID, Address: n.Address, Incarnation: n.incarnation + 1}, func(err error) { registered = err == nil })
	u.Until("another process has registered", func() bool { return registered })
	u.changeStore(n, func(e *storage.Engine) error {
		return errors.Join(e.RaiseMinimum(newBinary), e.RaiseActive(newBinary, func() {}))
	})
	n.fromImage = true
	n.Start()
	u.Until("the store is refused", func() bool { return n.refusal != nil })
	u.Sleep(2 * time.Second)
	u.Require(u.versions.record.Minimum == oldBinary, "the refused store has raised the record")

	n.fromImage = false
	n.disk.replace(own)
	u.setIncarnation(n)
	n.Start()
}

// mixedFounders founds a cluster on a new node, with an old one on the list. Then every node goes back.
func mixedFounders(u upgrade) {
	u.Until("all nodes serve", func() bool { return !slices.ContainsFunc(u.nodes, func(n *Node) bool { return !n.Serving() }) })
	u.Require(u.versions.minimum == oldBinary, "the cluster is founded at version %d", u.versions.minimum)
	u.roll(oldBinary, u.nodes...)
}

// tooOldBinaryEnds takes a node back to a binary that reads the record, and finds that it is too old.
func tooOldBinaryEnds(u upgrade) {
	late := u.nodes[2]
	u.roll(newBinary, u.nodes...)
	u.leadAll(u.nodes[0])
	u.beginFinalization()
	u.restart(late, clusterversion.Newest)
	u.Until("the node ends", func() bool { return late.refusal != nil })
	u.Require(errors.As(late.refusal, new(*clusterversion.TooOldError)), "refused with %v", late.refusal)
	u.restart(late, newBinary)
	u.awaitActive()
}

// upgrade has the steps of which the scenarios consist.
type upgrade struct {
	*Script
	*Cluster
	versions *versionLog
}

func (u upgrade) restart(n *Node, binary clusterversion.Version) {
	u.Require(n.replaceBinary(binary), "%s cannot go to version %d", n.Name, binary)
	n.Start()
}

// roll restarts nodes with a binary, one after the other.
func (u upgrade) roll(binary clusterversion.Version, nodes ...*Node) {
	for _, n := range nodes {
		u.awaitLeaders()
		u.restart(n, binary)
		u.Until("the node has found its leaders", func() bool { return n.Serving() && !n.seesLeaderlessShard() })
		u.Sleep(300 * time.Millisecond)
	}
	u.awaitLeaders()
}

func (u upgrade) awaitLeaders() {
	u.Until("all shards have leaders", func() bool {
		return !slices.ContainsFunc(u.shards(), func(d shard.Descriptor) bool {
			leader, _ := u.leaderOf(d.ID)
			return leader == nil
		})
	})
}

// setPaused pauses or resumes placement, and returns when all nodes follow that.
func (u upgrade) setPaused(value string) {
	written := false
	u.awaitLeaders()
	u.nodes[0].node.Catalog().SetSetting(catalog.PlacementPaused, value, func(_ catalog.SettingValue, err error) { written = err == nil })
	u.Until("the setting is written", func() bool { return written })
	u.Sleep(2 * time.Second)
}

// leadAll makes a node the leader of all shards. Unless placement is paused, it moves some away again.
func (u upgrade) leadAll(n *Node) {
	for _, d := range slices.Clone(u.shards()) {
		u.leadOne(d.ID, n)
	}
}

// askToFinalize returns the first node's answer.
func (u upgrade) askToFinalize() (err error) {
	answered := false
	u.nodes[0].node.Finalize(node.FinalizeOptions{}, func(_ node.Finalization, e error) { answered, err = true, e })
	u.Until("the finalization is answered", func() bool { return answered })
	return err
}

// beginFinalization returns when the minimum is written, before any node has read it.
func (u upgrade) beginFinalization() {
	var err error
	u.nodes[0].node.Finalize(node.FinalizeOptions{}, func(_ node.Finalization, e error) { err = e })
	u.Until("the minimum is written", func() bool { return err != nil || u.versions.minimum == newBinary })
	u.Require(err == nil, "finalizing: %v", err)
}

func (u upgrade) awaitActive() {
	u.Until("the version is active on all nodes", func() bool {
		return !slices.ContainsFunc(u.nodes, func(n *Node) bool { return !n.Serving() || n.node.ClusterVersions().Active != newBinary })
	})
}

func (u upgrade) finalize() {
	u.Until("all nodes serve", func() bool { return !slices.ContainsFunc(u.nodes, func(n *Node) bool { return !n.Serving() }) })
	u.beginFinalization()
	u.awaitActive()
}

func (u upgrade) requireRefusedFinalization(reason string) {
	err := u.askToFinalize()
	u.Require(errors.As(err, new(*shard.NotReadyError)) && strings.Contains(err.Error(), reason), "the finalization returns %v", err)
	u.Sleep(2 * time.Second)
	u.Require(u.versions.minimum == oldBinary, "a refused finalization has written the minimum")
}

// requireFuturePut sends a command of the new version to its shard's leader, until one that leads has
// answered. refusal is a part of the error; "": none.
func (u upgrade) requireFuturePut(refusal string) {
	w, raw := u.run.workload, NewRawClient(u.run.workload, 0)
	for {
		var answers []error
		for _, n := range raw.believedLeaders(w.keys[0]) {
			raw.putValueAt(n, w.keys[0], futureValue+w.value(0), func(err error) { answers = append(answers, err) })
		}
		u.Sleep(300 * time.Millisecond)
		for _, err := range answers {
			if err == nil || errors.Is(err, shard.ErrBusy) || errors.As(err, new(*shard.InvalidError)) {
				u.Require((err == nil) == (refusal == "") && (err == nil || strings.Contains(err.Error(), refusal)), "a command of the new version returns %v, not %q", err, refusal)
				return
			}
		}
	}
}

// requireNoWayBack cuts a node's power, and starts it again after the old binary has refused its store.
func (u upgrade) requireNoWayBack(n *Node) {
	n.Crash(false, 0)
	e, err := storage.Open(storage.Config{Dir: "store", FS: n.disk.FS(), NewestVersion: oldBinary, Env: u.loop.NewEnv(n.Name, exactClockRate), Simulated: true})
	if err == nil {
		n.closeEngine(e)
	}
	u.Require(errors.Is(err, storage.ErrNewer), "the old binary opens the store of %s: %v", n.Name, err)
	n.Start()
}

// setIncarnation writes the node's last incarnation into its store.
func (u upgrade) setIncarnation(n *Node) {
	u.changeStore(n, func(e *storage.Engine) error {
		b := e.NewBatch()
		b.PutIdentity(storage.Identity{Cluster: u.ID, Node: n.ID, Incarnation: n.incarnation})
		return e.Commit(b)
	})
}

// changeStore changes the store of a node that is down.
func (u upgrade) changeStore(n *Node, change func(*storage.Engine) error) {
	env := u.loop.NewEnv(n.Name, exactClockRate)
	defer env.Close()
	e, err := storage.Open(storage.Config{Dir: "store", FS: n.disk.FS(), NewestVersion: newBinary, Env: env, Simulated: true})
	u.Require(err == nil, "opening the store: %v", err)
	err = errors.Join(change(e), e.Close())
	u.Require(err == nil, "changing the store: %v", err)
}
