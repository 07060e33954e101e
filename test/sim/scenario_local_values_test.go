package sim

import (
	"context"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/replica/localvalues"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

var localValueScripts = addScripts(map[string]scripted{
	"WatchOnStalledFollower":  {watchOnStalledFollower, largeValues},
	"WatchOnSlowDisk":         {watchOnSlowDisk, largeValues},
	"WatchOnEquallySlowDisks": {watchOnEquallySlowDisks, largeValues},
	"WatchOnFullDisk":         {watchOnFullDisk, largeValues},
	"WatchOnRelapsingDisk":    {watchOnRelapsingDisk, largeValues},
	"LaggingWatchFallsBack": {laggingWatchFallsBack, func(cfg *Config) {
		largeValues(cfg)
		cfg.GC = &GCConfig{Retention: time.Second, VersionsPerSecond: 50_000}
	}},
	"WatchThroughUpgrade": {watchThroughUpgrade, func(cfg *Config) {
		largeValues(cfg)
		cfg.Binaries = []clusterversion.Version{oldBinary}
	}},
})

func TestLocalValueScripts(t *testing.T) { runScripts(t, localValueScripts) }

func largeValues(cfg *Config) {
	cfg.Workload.ValueBytes, cfg.Workload.BasicOpsOnly = 4000, true
	cfg.Workload.RawClientInterval, cfg.Workload.Think = 1000*time.Hour, 200*ms
}

// followerWatch is a watch of all keys on a node that leads no shard.
type followerWatch struct {
	upgrade
	*watcher
	follower *Node
}

func newFollowerWatch(s *Script) *followerWatch {
	x := &followerWatch{upgrade: upgrade{s, s.run.cluster, &s.run.checker.versions}}
	s.untilRegistered()
	x.setPaused("true")
	x.leadAll(x.nodes[0])
	x.follower = x.nodes[2]
	x.begin()
	return x
}

func (x *followerWatch) begin() {
	w := x.run.workload
	x.watcher = w.watchAt(x.follower, router.WatchOptions{Span: shard.UserSpan(), Flags: shard.WatchPrevious,
		After: w.observed.newestRevision()})
}

func (x *followerWatch) stats() localvalues.Stats { return x.follower.store().LocalValues().Stats() }

// observe writes large values for some time. It returns the longest time from the response to a write until its event,
// and what the follower has done meanwhile.
func (x *followerWatch) observe(d time.Duration) (delay time.Duration, localBytes, fallbacks uint64) {
	w, before := x.run.workload, x.stats()
	for end := x.loop.now + d; x.loop.now < end; x.Sleep(50 * ms) {
		x.putKey(w.clients[0], w.keys[x.loop.rand.IntN(len(w.keys))])
		written, writtenAt := w.observed.newestRevision(), x.loop.now
		x.requestProgress(written)
		x.Until("the watch has the write", func() bool { return x.watcher.closed >= written })
		delay = max(delay, x.loop.now-writtenAt)
	}
	after := x.stats()
	return delay, after.Bytes - before.Bytes, after.Fallbacks - before.Fallbacks
}

func (x *followerWatch) requireLocal(when string) {
	x.observe(time.Second)
	_, localBytes, fallbacks := x.observe(2 * time.Second)
	x.Require(localBytes > 0 && fallbacks == 0, "%s: %d bytes were read locally, with %d fallbacks", when, localBytes,
		fallbacks)
}

// requireFromLeader checks a fault that has lasted for a while. The watch is as fast as without a replica, and stays put.
func (x *followerWatch) requireFromLeader(when string, d time.Duration) {
	delay, _, fallbacks := x.observe(d)
	x.Require(delay < 100*ms && fallbacks == 0, "%s: an event took %v, with %d fallbacks", when, delay, fallbacks)
}

func (x *followerWatch) delaySyncs(d time.Duration) {
	x.follower.env.slowBetween(storageSyncQueue, delayRange{d, d})
}

// delayRounds is like a stall of the engine's writes.
func (x *followerWatch) delayRounds(d time.Duration) {
	for _, queue := range roundQueues {
		x.follower.env.slowBetween(queue, delayRange{d, d})
	}
}

// A follower applies nothing while its writes stall, and no sync time shows that.
func watchOnStalledFollower(s *Script) {
	x := newFollowerWatch(s)
	x.requireLocal("at first")
	x.delayRounds(20 * time.Second)
	delay, _, fallbacks := x.observe(3 * time.Second)
	x.Require(delay < 1200*ms && fallbacks > 0, "an event took %v, with %d fallbacks", delay, fallbacks)
	x.requireFromLeader("the follower still lags", 15*time.Second)
	x.delayRounds(0)
	x.Sleep(45 * time.Second)
	x.requireLocal("the follower has caught up")
}

func watchOnSlowDisk(s *Script) {
	x := newFollowerWatch(s)
	x.delaySyncs(150 * ms)
	x.observe(3 * time.Second)
	x.requireFromLeader("its syncs are slow", 15*time.Second)
	x.delaySyncs(0)
	x.observe(7 * time.Second)
	x.requireLocal("its syncs are fast again")
}

// The leader's events are no sooner if every commit waits for a slow disk.
func watchOnEquallySlowDisks(s *Script) {
	x := newFollowerWatch(s)
	slowSyncs(50*ms)(s, x.nodes)
	x.observe(3 * time.Second)
	x.requireLocal("all disks are slow")
	for _, n := range x.nodes {
		n.env.slowBetween(storageSyncQueue, delayRange{})
	}
}

// A full disk gets no entries.
func watchOnFullDisk(s *Script) {
	x := newFollowerWatch(s)
	x.follower.disk.free.Store(reserveBytes)
	delay, _, _ := x.observe(8 * time.Second)
	x.Require(delay < 1200*ms, "an event took %v", delay)
	x.requireFromLeader("its disk is full", 10*time.Second)
	x.follower.disk.free.Store(roomyBytes)
	x.Sleep(10 * time.Second)
	x.requireLocal("its disk has space")
}

// A disk that hangs for two seconds out of four delays ever fewer events.
func watchOnRelapsingDisk(s *Script) {
	x := newFollowerWatch(s)
	delays := 0
	for range 20 {
		x.delayRounds(2 * time.Second)
		x.After(100*ms, func() { x.delayRounds(0) })
		if delay, _, _ := x.observe(4 * time.Second); delay > 500*ms {
			delays++
		}
	}
	x.Require(delays > 0 && delays <= 5, "the watch was delayed in %d of 20 periods", delays)
}

// A watch lags by more than the retention, so only the leader's hold keeps its history. Its node's reads hang.
func laggingWatchFallsBack(s *Script) {
	x := newFollowerWatch(s)
	w := s.run.workload
	for range 4 {
		x.Until("the node reads its replicas", func() bool { return !x.stats().Suspended })
		slow := w.watchAt(x.follower, router.WatchOptions{Span: shard.UserSpan(), Flags: shard.WatchPrevious,
			After: w.observed.newestRevision(), BufferBytes: 32 << 10})
		slow.pauseMax = 2 * time.Second
		x.observe(5 * time.Second)
		x.follower.env.slowBetween("reads", delayRange{2 * time.Second, 2 * time.Second})
		slow.pauseMax = 0
		_, _, fallbacks := x.observe(3 * time.Second)
		x.follower.env.slowBetween("reads", delayRange{})
		x.Require(fallbacks > 0, "no watch has fallen back")
		written := w.observed.newestRevision()
		slow.requestProgress(written)
		x.Until("the watch has caught up", func() bool { return slow.ended || slow.closed >= written })
		x.Require(!slow.ended, "the watch has ended at revision %d of %d", slow.closed, written)
		slow.watch.Cancel(context.Canceled)
	}
}

// A subscription uses the replica before the finalization and after it.
func watchThroughUpgrade(s *Script) {
	x := newFollowerWatch(s)
	x.roll(newBinary, x.nodes...)
	x.leadAll(x.nodes[0])
	x.begin()
	x.requireLocal("before the finalization")
	x.finalize()
	x.requireLocal("after the finalization")
}
