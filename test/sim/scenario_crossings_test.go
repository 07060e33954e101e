package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// In these scenarios only the script writes. It has about three times split.size of data.
var crossingScenarios = addScripts(map[string]scripted{
	"PostponedSplitSurvives":  {postponedSplitSurvives, oneShard(nil)},
	"SplitsFollowTheLoad":     {splitsFollowTheLoad, oneShard(nil)},
	"AddedNodeEndsPostponing": {addedNodeEndsPostponing, oneShard(withMembers(4, 3))},
})

func TestCrossingScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, crossingScenarios)
}

func oneShard(adjust func(*Config)) func(*Config) {
	return func(cfg *Config) {
		noLoad(cfg)
		if cfg.UserShards = 1; adjust != nil {
			adjust(cfg)
		}
	}
}

const (
	ledgerAccounts     = 96
	ledgerAccountBytes = 2 << 10
	// ledgerWriters write at a time.
	ledgerWriters = 8
)

// ledger is an application whose transactions join random keys.
type ledger struct {
	upgrade
	values int
}

// newLedger writes the accounts, and transactions over them. Then it lowers split.size.
func newLedger(s *Script) *ledger {
	l := &ledger{upgrade: upgrade{s, s.run.cluster, &s.run.checker.versions}}
	l.awaitLeaders()
	for i := range ledgerAccounts {
		l.write(l.put(accountKey(i), ledgerAccountBytes))
	}
	l.transactFor(3 * time.Second)
	l.setSetting(catalog.MergeAfter, "2s")
	l.setSetting(catalog.SplitSize, "64KiB")
	l.transactFor(4 * time.Second)
	return l
}

func accountKey(i int) []byte { return shard.UserKey(fmt.Appendf(nil, "ledger/%03d", i)) }

// entryKey returns a random key beside an account.
func (l *ledger) entryKey(firstAccount, accounts int) []byte {
	return append(accountKey(firstAccount+l.loop.rand.IntN(accounts)), "/entry"...)
}

func (l *ledger) value(bytes int) []byte {
	l.values++
	return fmt.Append(nil, "ledger ", l.values, strings.Repeat(".", bytes))
}

func (l *ledger) put(key []byte, bytes int) shard.Command {
	return shard.Command{Kind: shard.KindPut, Key: key, Value: l.value(bytes)}
}

// write sends commands at the same time, and returns when all have succeeded.
func (l *ledger) write(commands ...shard.Command) {
	running := len(commands)
	var failure error
	for _, c := range commands {
		l.run.workload.clients[0].core.Do(c, patientTimeout, func(_ shard.Result, err error) {
			if running--; err != nil {
				failure = err
			}
		})
	}
	l.Until("the writes return", func() bool { return running == 0 })
	l.Require(failure == nil, "a write fails: %v", failure)
}

// writeFor sends rounds of writes for some time.
func (l *ledger) writeFor(d time.Duration, next func() shard.Command) {
	for end := l.loop.Now() + d; l.loop.Now() < end; l.Sleep(20 * time.Millisecond) {
		commands := make([]shard.Command, ledgerWriters)
		for i := range commands {
			commands[i] = next()
		}
		l.write(commands...)
	}
}

// transactFor writes pairs of keys, one in the first third of the accounts and one in the last.
func (l *ledger) transactFor(d time.Duration) {
	const third = ledgerAccounts / 3
	l.writeFor(d, func() shard.Command {
		return shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{
			{Kind: shard.KindPut, Key: l.entryKey(0, third), Value: l.value(0)},
			{Kind: shard.KindPut, Key: l.entryKey(2*third, third), Value: l.value(0)}}}
	})
}

func (l *ledger) putFor(d time.Duration, bytes int) {
	l.writeFor(d, func() shard.Command { return l.put(l.entryKey(0, ledgerAccounts), bytes) })
}

func (l *ledger) userShards() int { return len(l.shards()) - 1 }

// whileShardsAre repeats some work for as long as a condition holds for the number of user shards.
func (l *ledger) whileShardsAre(condition func(int) bool, work func()) {
	for condition(l.userShards()) {
		work()
	}
}

// requireNoChange fails if a shard is split or merged during some work.
func (l *ledger) requireNoChange(what string, work func()) {
	versions := func() (all []uint64) {
		for _, d := range l.shards() {
			all = append(all, d.Epoch.Version)
		}
		return all
	}
	before := versions()
	work()
	l.Require(slices.Equal(versions(), before), "%s: the shards' versions went from %v to %v", what, before, versions())
}

func (l *ledger) requireWhole() {
	l.Require(l.userShards() == 1, "there are %d user shards", l.userShards())
}

func (l *ledger) transactUntilWhole() {
	l.whileShardsAre(func(n int) bool { return n > 1 }, func() { l.transactFor(time.Second) })
	l.requireNoChange("transactions after the merges", func() { l.transactFor(6 * time.Second) })
}

// transactUntilQuartered returns when no shard exceeds split.size. Without writes, a new shard is measured much later.
func (l *ledger) transactUntilQuartered() {
	l.whileShardsAre(func(n int) bool { return n < 4 }, func() { l.transactFor(time.Second) })
}

func postponedSplitSurvives(s *Script) {
	l := newLedger(s)
	l.requireWhole()
	l.requireNoChange("an election", func() {
		leader := l.Leader(l.shardOf(accountKey(0)))
		leader.Crash(false, 0)
		l.Sleep(8 * time.Second)
		leader.Start()
	})
	l.requireNoChange("a restart of all nodes, and a quiet time", func() {
		l.Sleep(2 * time.Second)
		for _, n := range l.nodes {
			n.Crash(false, 0)
		}
		l.Start()
		l.Sleep(45 * time.Second)
	})
	l.requireNoChange("a few single keys", func() {
		l.putFor(500*time.Millisecond, 0)
		l.Sleep(5 * time.Second)
	})
	l.setSetting(catalog.SplitTransactionAware, "false")
	l.Until("the shard is split", func() bool { return l.userShards() >= 3 })
}

// splitsFollowTheLoad changes the load to single keys and back. In the end an operator's split stays.
func splitsFollowTheLoad(s *Script) {
	l := newLedger(s)
	l.requireWhole()
	l.whileShardsAre(func(n int) bool { return n < 3 }, func() { l.putFor(time.Second, 100) })
	l.putFor(6*time.Second, 100)
	l.requireNoChange("single keys after the splits", func() { l.putFor(5*time.Second, 100) })
	l.transactUntilWhole()
	l.Split(accountKey(ledgerAccounts / 2))
	l.requireNoChange("transactions after a manual split", func() { l.transactFor(6 * time.Second) })
}

// addedNodeEndsPostponing adds a member of etcd. That gets a replica of every shard until their number is set.
func addedNodeEndsPostponing(s *Script) {
	s.untilReady(s.run.cluster.nodes[:3]...)
	l := newLedger(s)
	l.requireWhole()
	added := l.nodes[3]
	l.requireNoChange("a fourth member with a fourth replica", func() {
		l.addMember(l.nodes[0], added, false)
		l.transactFor(4 * time.Second)
	})
	l.setReplicas(3)
	l.Until("all nodes have a part of the data", func() bool {
		shards, holders := l.shards()[1:], map[shard.NodeID]bool{}
		for _, d := range shards {
			for _, r := range d.Replicas {
				holders[r.Node] = true
			}
		}
		hasFour := func(d shard.Descriptor) bool { return len(d.Replicas) > 3 }
		return len(shards) >= 3 && len(holders) == 4 && !slices.ContainsFunc(shards, hasFour)
	})
	l.transactUntilQuartered()
	l.requireNoChange("transactions on four nodes", func() { l.transactFor(6 * time.Second) })
}
