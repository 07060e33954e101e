package sim

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// In these scenarios the clients begin to work when all shards are restoring. The history has each row as a put that returns at
// that moment. So every check of a run fails if a client gets an answer that lacks a row.
var restoreScenarios = map[string]func(*restorer){
	"SplitWhileRestoring":      splitWhileRestoring,
	"LeaderLostWhileRestoring": leaderLostWhileRestoring,
	"RestoreBySnapshot":        restoreBySnapshot,
	"EarlyClient":              earlyClient,
	"OldWatcherIsTold":         oldWatcherIsTold,
	"WriteBeforeRestore":       writeBeforeRestore,
	"RestoreUnderFaults":       restoreUnderFaults,
}

func restoreConfig(t *testing.T, seed uint64, scenario string) (Config, bool) {
	script, ok := restoreScenarios[scenario]
	cfg := config(t, seed)
	cfg.Nodes, cfg.Bootstrap = 3, new(false)
	cfg.Workload = &WorkloadConfig{Clients: 2, Keys: 24, ValueBytes: 40, Think: 100 * time.Millisecond, RawClientInterval: 1000 * time.Hour, Transactions: 20}
	cfg.Scenario = Scripted(func(s *Script) { script(newRestorer(s)) })
	if scenario == "RestoreUnderFaults" {
		cfg.Nodes, cfg.Faults = 4, new(FaultsOf(CrashNode, CrashAfterSend, PartitionNodes, PartitionClient, DropFrames, DuplicateFrames, DelayFrames,
			PauseNode, BreakStreams, SlowDisk, SlowRounds, TransferLeader, MoveReplica, SplitShard))
	}
	return cfg, ok
}

var restoreSeedsFlag = flag.Uint64("sim.restore-seeds", 1, "run each scenario of restores with this many seeds")

func TestRestoreScenarios(t *testing.T) {
	cputest.Long(t)
	names := slices.Sorted(maps.Keys(restoreScenarios))
	if raceDetector {
		names = names[:1]
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			for i := range *restoreSeedsFlag {
				runSeed(t, scenarioConfig(t, firstSeed+i, name))
			}
		})
	}
}

// splitWhileRestoring splits shards before the first row, and while rows and the end are on their way.
func splitWhileRestoring(r *restorer) {
	r.begin()
	r.Every(100*time.Millisecond, func() { r.run.nemesis.splitShard() })
	r.Until("a shard is split", func() bool { return len(r.checker.splits) > 0 })
	r.fill(func() { r.Sleep(50 * time.Millisecond) })
	r.end()
}

// leaderLostWhileRestoring cuts the power of a leader that has rows in flight, and of all nodes before the end.
func leaderLostWhileRestoring(r *restorer) {
	r.begin()
	r.fill(func() {
		r.Sleep(r.loop.between(0, 3*time.Millisecond))
		if leader, _ := r.leaderOf(r.randomShard().ID); leader != nil && r.loop.rand.IntN(3) == 0 {
			leader.Crash(false, 0)
			r.Sleep(300 * time.Millisecond)
			leader.Start()
		}
	})
	for _, n := range r.nodes {
		n.Crash(false, 0)
		n.Start()
	}
	r.end()
}

// restoreBySnapshot has one replica that learns of the begin by a snapshot, and one that learns of the end so. Each then leads.
func restoreBySnapshot(r *restorer) {
	const id = shard.MetaID + 1
	r.setPaused("true")
	missAll := func(n *Node, missed func()) {
		had := r.crashWithLog(n, id)
		missed()
		r.Until("the log is truncated", func() bool {
			leader, _ := r.leaderOf(id)
			if leader == nil {
				return false
			}
			replica, _ := r.replica(leader, id)
			return replica.Group().Status().First > had+2
		})
		n.Start()
		r.Until("a snapshot is installed", func() bool { return n.Serving() && n.node.Host().Stats().SnapshotsInstalled > 0 })
		r.leadAll(n)
		r.Sleep(500 * time.Millisecond)
	}
	fillLog := func() {
		for range 4 {
			r.fill(func() {})
		}
	}
	missAll(r.nodes[2], func() {
		r.begin()
		fillLog()
	})
	missAll(r.nodes[1], func() {
		fillLog()
		r.end()
	})
	r.setPaused("false")
}

// earlyClient reads the empty cluster, and goes on asking while the restore runs.
func earlyClient(r *restorer) {
	key, all := r.rows[0].Key, shard.UserSpan()
	empty, err := r.do(shard.Command{Kind: shard.KindScan, Start: all.Start, End: all.End}, scriptTimeout)
	r.Require(err == nil && len(empty.Rows) == 0, "the new cluster returns %+v, %v", empty, err)
	r.begin()
	r.fill(func() {})

	get, count := shard.Command{Kind: shard.KindGet, Key: key}, shard.Command{Kind: shard.KindScan, Start: all.Start, End: all.End, CountOnly: true}
	for _, c := range []shard.Command{get, count, {Kind: shard.KindDelete, Key: key}} {
		_, err := r.do(c, 500*time.Millisecond)
		gaveUp, ok := errors.AsType[*router.GaveUpError](err)
		r.Require(ok && errors.Is(gaveUp.Last, shard.ErrRestoring), "a %s during the restore returns %v", c.Kind.Name(), err)
	}
	var waited shard.Result
	r.client.core.Do(shard.Command{Kind: shard.KindGet, Key: r.unusedRow.Key}, scriptTimeout, func(res shard.Result, _ error) { waited = res })
	r.end()
	r.Until("the get that has waited finds its key", func() bool { return waited.Revision == r.unusedRow.Revision && waited.KeyMeta == r.unusedRow.KeyMeta })
	get.Revision = empty.Revision
	_, err = r.do(get, scriptTimeout)
	r.Require(errors.Is(err, shard.ErrCompacted), "a read at the revision of the empty cluster returns %v", err)
}

// oldWatcherIsTold has watchers of the empty cluster, and of the cluster that was lost. Some watch a key that has kept its value.
func oldWatcherIsTold(r *restorer) {
	var watchers []*watcher
	watchAll := func() {
		quiet := shard.Span{Start: r.unusedRow.Key, End: append(slices.Clone(r.unusedRow.Key), 0)}
		for _, span := range []shard.Span{shard.UserSpan(), quiet} {
			for _, after := range []shard.Revision{shard.InitialRevision, r.unusedRow.Revision, r.restore.Threshold - 1} {
				watchers = append(watchers, r.client.watch(router.WatchOptions{Span: span, After: after}, func() {}))
			}
		}
		r.Sleep(time.Second)
	}
	watchAll()
	r.begin()
	watchAll()
	current := r.client.watch(router.WatchOptions{Span: r.unusedSpan(), After: r.restore.Threshold}, func() {})
	r.fill(func() {})
	r.end()
	watchAll()
	r.Sleep(time.Second)
	for _, x := range watchers {
		r.Require(x.ended && len(x.delivered) == 0, "an old watcher is not told: %v", x)
	}
	current.requestProgress(r.restore.Threshold + 1)
	r.Until("the watch of the restored cluster is answered", func() bool { return current.ended || current.closed > r.restore.Threshold })
	r.Require(!current.ended, "%v has ended", current)
}

// writeBeforeRestore lets a write win in the last shard. The others serve again, also after a late begin.
func writeBeforeRestore(r *restorer) {
	w, written := r.run.workload, false
	value := w.value(r.client.id)
	r.awaitLeaders()
	r.client.write(&Op{Kind: shard.KindPut, Value: value}, shard.Command{Kind: shard.KindPut, Key: w.keys[len(w.keys)-1], Value: []byte(value)}, scriptTimeout, 0, func() { written = true })
	r.Until("a key is written", func() bool { return written })
	r.requireRefusal(r.sendBegin(), "has been written to")
	r.Require(r.anyRestoring(), "the begin has reached no shard")
	err := r.atNode(func(node *router.Router, done func(error)) {
		node.CancelRestore(r.restore.ID, shard.UserSpan(), time.Second, done)
	})
	r.Require(err == nil, "cancelling: %v", err)
	r.requireRefusal(r.sendBegin(), "was cancelled")
	r.Require(!r.anyRestoring(), "a shard is restoring")
	r.startClients()
	r.Sleep(time.Second)
}

func restoreUnderFaults(r *restorer) {
	r.run.nemesis.Start()
	r.begin()
	r.fill(func() { r.Sleep(100 * time.Millisecond) })
	r.end()
}

// restorer has the steps of a restore.
type restorer struct {
	upgrade
	client    *workloadClient
	restore   shard.Restore
	rows      []shard.Row // in order
	unusedRow shard.Row   // the last one; no client writes it
}

func newRestorer(s *Script) *restorer {
	w, l := s.run.workload, s.run.loop
	r := &restorer{upgrade: upgrade{s, s.run.cluster, &s.run.checker.versions}, client: w.clients[0], restore: shard.Restore{ID: 1 << 63, Threshold: 1_000_000}}
	revisions := l.rand.Perm(len(w.keys) + 1)
	for i, key := range append(slices.Clone(w.keys), r.unusedSpan().Start) {
		// Some values are separated, and a shard has more bytes than its log keeps.
		row := shard.Row{Key: key, Value: fmt.Appendf(nil, "restored%d|%s", i, strings.Repeat("v", i%2*(6<<10))), Revision: shard.Revision(1000 + revisions[i])}
		if row.KeyMeta = (shard.KeyMeta{CreateRevision: row.Revision, Version: 1}); l.rand.IntN(2) == 0 {
			row.KeyMeta = shard.KeyMeta{CreateRevision: 2, Version: 7}
		}
		if r.unusedRow = row; i%5 != 3 {
			r.rows = append(r.rows, row)
		}
	}
	return r
}

// unusedSpan follows the keys of the workload.
func (r *restorer) unusedSpan() shard.Span {
	return shard.Span{Start: shard.UserKey([]byte("\xffunused")), End: shard.UserSpan().End}
}

func (r *restorer) begin() {
	history := r.run.workload.history
	var puts []*Op
	for _, row := range r.rows {
		puts = append(puts, r.client.begin(&Op{Kind: shard.KindPut, Value: string(row.Value), Revision: row.Revision}, row.Key))
	}
	err := r.sendBegin()
	r.Require(err == nil, "beginning: %v", err)
	r.checker.compaction.advanced = r.restore.Threshold + 1
	err = r.atNode(func(node *router.Router, done func(error)) {
		node.Do(shard.Command{Kind: shard.KindAdvanceRevision, Revision: r.restore.Threshold + 1}, time.Second, func(_ shard.Result, err error) { done(err) })
	})
	r.Require(err == nil, "advancing the revision: %v", err)
	for _, o := range puts {
		history.End(o, done)
	}
	r.startClients()
}

func (r *restorer) startClients() {
	w := r.run.workload
	w.cfg.Concurrent, w.cfg.Watchers, w.cfg.RawClientInterval, w.cfg.LeaseInterval = 2, 1, 30*time.Millisecond, time.Second
	w.Start()
}

// fill writes all rows, in runs that overlap, and in any order. It calls meanwhile after it has sent each run.
func (r *restorer) fill(meanwhile func()) {
	const step, length = 3, 5
	waiting := 0
	for _, i := range r.loop.rand.Perm((len(r.rows) + step - 1) / step) {
		waiting++
		r.client.core.Restore(r.restore.ID, encodeRows(r.rows[i*step:min(i*step+length, len(r.rows))]), scriptTimeout, func(err error) {
			if waiting--; err != nil {
				r.checker.Fail("the scenario fails: rows are refused: %v", err)
			}
		})
		meanwhile()
	}
	r.Until("all rows are written", func() bool { return waiting == 0 })
}

// end ends the restore, and sends each of its commands once more.
func (r *restorer) end() {
	err := r.sendEnd()
	r.Require(err == nil, "ending: %v", err)
	r.Sleep(time.Second)
	r.requireRefusal(r.sendRows(r.rows), "the restore has ended")
	err = r.sendBegin()
	r.Require(err == nil, "a late begin: %v", err)
	r.Sleep(time.Second)
	err = r.sendEnd()
	r.Require(err == nil, "a late end: %v", err)
}

func encodeRows(rows []shard.Row) (encoded shard.RestoreRows) {
	for _, row := range rows {
		encoded = encoded.Append(row.Key[1:], row.Value, row.Revision, row.KeyMeta)
	}
	return encoded
}

func (r *restorer) sendBegin() error {
	return r.atNode(func(node *router.Router, done func(error)) {
		node.BeginRestore(r.restore, shard.UserSpan(), 2*time.Second, done)
	})
}

func (r *restorer) sendEnd() error {
	return r.atNode(func(node *router.Router, done func(error)) {
		node.EndRestore(r.restore.ID, shard.UserSpan(), 2*time.Second, done)
	})
}

func (r *restorer) sendRows(rows []shard.Row) (err error) {
	answered := false
	r.client.core.Restore(r.restore.ID, encodeRows(rows), scriptTimeout, func(e error) { answered, err = true, e })
	r.Until("the rows are answered", func() bool { return answered })
	return err
}

// atNode calls the routers of random nodes until one has succeeded or was refused for good.
func (r *restorer) atNode(call func(node *router.Router, done func(error))) error {
	for ; ; r.Sleep(100 * time.Millisecond) {
		n := r.run.nemesis.randomNode()
		if !n.Serving() {
			continue
		}
		var err error
		process, answered := n.node, false
		call(process.Router(), func(e error) { answered, err = true, e })
		r.Until("a node answers or ends", func() bool { return answered || !n.Serving() || n.node != process })
		if answered && (err == nil || errors.As(err, new(*shard.InvalidError))) {
			return err
		}
	}
}

func (r *restorer) do(c shard.Command, timeout time.Duration) (res shard.Result, err error) {
	answered := false
	r.client.core.Do(c, timeout, func(result shard.Result, e error) { answered, res, err = true, result, e })
	r.Until("the command is answered", func() bool { return answered })
	return res, err
}

func (r *restorer) requireRefusal(err error, reason string) {
	r.Require(errors.As(err, new(*shard.InvalidError)) && strings.Contains(err.Error(), reason), "%v instead of a refusal with %q", err, reason)
}

func (r *restorer) anyRestoring() bool {
	r.awaitLeaders()
	return slices.ContainsFunc(r.shards(), func(d shard.Descriptor) bool {
		_, state := r.leaderOf(d.ID)
		return state.Restoring()
	})
}
