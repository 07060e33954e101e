package driver

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

func TestUpReplicatesAThousandShards(t *testing.T) {
	w := newCluster(t, 3, 1000)
	w.newDriver().Start(1)
	took := w.until(20*time.Second, "1,000 shards with three voters each", w.upReplicated)
	t.Logf("%v of simulated time, %d changes, %d transfers, %d polls with %d replicas", took, w.changes, w.transfers, w.polls, w.reportedReplicas)
	if took > 10*time.Second {
		t.Errorf("took %v", took)
	}
	if w.inFlightMax > 64 {
		t.Errorf("%d steps at once", w.inFlightMax)
	}
	if w.leaderDifference() > 1 {
		t.Errorf("leaders %v", w.leaders())
	}
	// Two learners, one joint change, one leave: from one voter to three at once.
	if want := 4 * len(w.shards); w.changes != want {
		t.Errorf("%d changes instead of %d", w.changes, want)
	}
	if want := len(w.shards) * 2 / 3; w.transfers > want+1 {
		t.Errorf("%d transfers instead of %d", w.transfers, want)
	}
	if w.shards[0].leader != 1 {
		t.Errorf("the meta shard's leader moved to node %d", w.shards[0].leader)
	}
}

func TestNothingIsDecidedBeforeTheNumberOfReplicasIsKnown(t *testing.T) {
	w := newCluster(t, 5, 4)
	d := withTuning(w.newDriver(), Tuning{Unread: true})
	d.Start(1)
	if w.env.Advance(5 * time.Second); w.changes != 0 {
		t.Fatalf("%d changes", w.changes)
	}
	withTuning(d, Tuning{Replicas: 5})
	w.until(10*time.Second, "five voters", func() bool { return w.checkVoters(5) == nil })
	// Four learners, one joint change, one leave.
	if want := 6 * len(w.shards); w.changes != want {
		t.Errorf("%d changes instead of %d", w.changes, want)
	}
}

func TestAtRestOnlyPolls(t *testing.T) {
	w, _ := startCluster(t, 3, 100, (*cluster).upReplicated)
	w.env.Advance(5 * time.Second)
	polls, changes, transfers := w.polls, w.changes, w.transfers
	w.env.Advance(60 * time.Second)
	if n := w.polls - polls; n < 55 || n > 61 {
		t.Errorf("%d polls in a minute", n)
	}
	if w.changes != changes || w.transfers != transfers {
		t.Errorf("%d changes and %d transfers at rest", w.changes-changes, w.transfers-transfers)
	}
	// One transfer by hand is not undone.
	w.shards[7].lead(1 + w.shards[7].leader%3)
	w.env.Advance(10 * time.Second)
	if w.transfers != transfers {
		t.Errorf("one transfer was undone: leaders %v", w.leaders())
	}
	// Many are.
	for _, s := range w.shards[50:90] {
		s.lead(2)
	}
	w.until(5*time.Second, "leaders in balance again", w.upReplicated)
}

func TestNodesThatJoinOneByOneLeaveNoShardWithTwoVoters(t *testing.T) {
	w := newCluster(t, 1, 20)
	d := w.newDriver()
	d.Start(1)
	w.env.Advance(5 * time.Second)
	if w.changes != 0 {
		t.Fatalf("%d changes with one node", w.changes)
	}
	w.nodes[2] = true
	d.PollNow()
	w.env.Advance(time.Second)
	w.nodes[3] = true
	d.PollNow()
	w.until(5*time.Second, "up-replicated", w.upReplicated)
	if want := 4 * len(w.shards); w.changes != want {
		t.Errorf("%d changes instead of %d: shards were up-replicated in two goes", w.changes, want)
	}
}

func TestTwoNodesGetTwoVoters(t *testing.T) {
	w := newCluster(t, 2, 20)
	w.newDriver().Start(1)
	w.until(10*time.Second, "two voters", w.upReplicated)
	w.nodes[3] = true
	w.until(10*time.Second, "three voters", w.upReplicated)
}

func TestFailedStepsAreDecidedAgain(t *testing.T) {
	w := newCluster(t, 3, 60)
	rng := uint64(0)
	w.fail = func() error {
		if rng++; rng%3 == 0 {
			return shard.ErrUnavailable
		}
		return nil
	}
	var log bytes.Buffer
	cfg := w.driverConfig()
	cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	d := New(cfg)
	d.Start(1)
	took := w.until(time.Minute, "up-replicated", w.upReplicated)
	if n := strings.Count(log.String(), "\n"); n == 0 || n > int(took/warnEvery)+1 {
		t.Errorf("%d lines of log in %v", n, took)
	}
}

func TestStepsTimeOut(t *testing.T) {
	w := newCluster(t, 3, 30)
	n := 0
	w.drop = func() bool { n++; return n%10 == 0 }
	w.newDriver().Start(1)
	w.until(3*time.Minute, "up-replicated", w.upReplicated)
}

func TestPollsTimeOut(t *testing.T) {
	w := newCluster(t, 3, 5)
	var d *Driver
	polls := 0
	cfg := w.driverConfig()
	cfg.Cluster = lossyPolls{w, func() bool { polls++; return polls%2 == 1 }}
	d = New(cfg)
	d.Start(1)
	w.until(5*time.Minute, "up-replicated", w.upReplicated)
}

type lossyPolls struct {
	*cluster
	lose func() bool
}

func (l lossyPolls) Reports(only []shard.ID, limits map[shard.NodeID]uint64, done func([]Report)) {
	if !l.lose() {
		l.cluster.Reports(only, limits, done)
	}
}

// StalePlacementLeaderStep: a driver continues alongside its successor, because it does not know
// yet that its node no longer leads the meta shard. No change is applied twice.
func TestStalePlacementLeaderStep(t *testing.T) {
	w := newCluster(t, 3, 200)
	first, second := w.newDriver(), w.newDriver()
	first.Start(1)
	w.env.Advance(500 * time.Millisecond)
	second.Start(2)
	w.until(20*time.Second, "up-replicated", w.upReplicated)
	if want := 4 * len(w.shards); w.changes != want {
		t.Errorf("%d changes instead of %d", w.changes, want)
	}
	for _, s := range w.shards {
		if len(s.d.Replicas) != 3 {
			t.Errorf("shard %d: %+v", s.d.ID, s.d.Replicas)
		}
	}
}

func TestTheNextDriverContinues(t *testing.T) {
	for _, at := range []time.Duration{20, 50, 100, 250, 300, 350, 500, 900} {
		w := newCluster(t, 3, 200)
		first, second := w.newDriver(), w.newDriver()
		first.Start(1)
		w.env.Advance(at * time.Millisecond)
		first.Stop(1)
		w.env.Advance(100 * time.Millisecond) // steps in flight end by themselves
		changes, polls := w.changes, w.polls
		w.env.Advance(10 * time.Second)
		if w.changes != changes || w.polls != polls {
			t.Fatalf("a driver that was stopped made %d changes and %d polls", w.changes-changes, w.polls-polls)
		}
		second.Start(2)
		w.until(20*time.Second, "up-replicated", w.upReplicated)
		if want := 4 * len(w.shards); w.changes != want {
			t.Errorf("stopped after %d ms: %d changes instead of %d", at, w.changes, want)
		}
	}
}

func TestTermsOfStartAndStop(t *testing.T) {
	w := newCluster(t, 1, 1)
	d := w.newDriver()
	running := func() bool { w.env.Advance(time.Millisecond); return d.leadership.term != 0 }
	for i, step := range []struct {
		do   func()
		want bool
	}{
		{func() { d.Stop(3) }, false},                          // a follower in term 3 …
		{func() { d.Start(3) }, true},                          // … that then wins it
		{func() { d.Stop(2) }, true},                           // late, of an earlier term
		{func() { d.Start(3) }, true},                          // repeated
		{func() { d.Stop(3) }, false},                          //
		{func() { d.Start(3) }, true},                          // it was stopped by someone who looked too early
		{func() { d.Stop(3); d.Start(2) }, false},              // late, of an earlier term
		{func() { d.Start(5) }, true},                          //
		{func() { d.Stop(6) }, false},                          // another node leads in 6
		{func() { d.Start(7); d.Stop(7); d.PollNow() }, false}, //
		{func() { d.Start(8); d.Start(9) }, true},              //
		{func() { d.Stop(8) }, true},                           //
		{func() { d.Stop(9) }, false},                          //
	} {
		if step.do(); running() != step.want {
			t.Fatalf("step %d: running is %v", i, !step.want)
		}
	}
}

func TestAShortSilenceMovesNothing(t *testing.T) {
	w, _ := startCluster(t, 3, 60, (*cluster).upReplicated)
	w.env.Advance(3 * time.Second)
	transfers, changes := w.transfers, w.changes
	w.silent[3] = true
	w.env.Advance(2 * time.Second)
	w.silent[3] = false
	w.env.Advance(5 * time.Second)
	if w.transfers != transfers || w.changes != changes {
		t.Fatalf("%d transfers, %d changes; leaders %v", w.transfers-transfers, w.changes-changes, w.leaders())
	}
}

func TestARestartedNodeLeadsAgain(t *testing.T) {
	w, _ := startCluster(t, 3, 60, (*cluster).upReplicated)
	w.kill(3)
	w.env.Advance(20 * time.Second)
	if counts := w.leaders(); counts[2] != 0 || counts[0]-counts[1] > 2 || counts[1]-counts[0] > 2 {
		t.Fatalf("leaders %v", counts)
	}
	if err := w.checkVoters(3); err != nil {
		t.Fatal(err)
	}
	w.nodes[3] = true
	w.until(10*time.Second, "leaders in balance again", w.upReplicated)
}

func TestANodeDiesDuringUpReplication(t *testing.T) {
	w := newCluster(t, 3, 100)
	w.newDriver().Start(1)
	w.env.Advance(400 * time.Millisecond)
	w.kill(3)
	w.until(20*time.Second, "two live voters each", func() bool {
		for _, s := range w.shards {
			live := 0
			for _, r := range s.d.Replicas {
				if r.Role == shard.Voter && w.nodes[r.Node] {
					live++
				}
			}
			if live < 2 || s.d.IsJoint() {
				return false
			}
		}
		return true
	})
	w.nodes[3] = true
	for _, s := range w.shards {
		for _, r := range s.d.Replicas {
			s.match[r.ID] = commitIndex
		}
	}
	w.until(20*time.Second, "three voters each", w.upReplicated)
}

// If a shard changed after a poll began, the poll's report of it is ignored: the answer to the
// change is newer.
func TestAnOldReportIsIgnored(t *testing.T) {
	w, d := startCluster(t, 3, 3, (*cluster).upReplicated)
	w.env.Advance(3 * time.Second)
	e := d.shards.byID[2]
	before := e.Leader
	report := []Report{{Node: before, Replicas: []ReplicaReport{{Descriptor: e.Descriptor, Term: 99, Leading: true}}}}
	asked := d.eventSeq
	d.eventSeq++
	e.steps.endedSeq = d.eventSeq
	e.Leader = 1 + before%3
	d.mergeReports(report, nil, asked)
	if e.Leader == before {
		t.Fatalf("a report from before a transfer made node %d the leader again", before)
	}
	e.InFlight = &placement.Step{}
	d.mergeReports(report, nil, d.eventSeq+1)
	if e.Leader == before {
		t.Fatal("a report changed a shard whose step is in flight")
	}
	e.InFlight = nil
	d.mergeReports(report, nil, d.eventSeq+1)
	if e.Leader != before {
		t.Fatal("a report from after the transfer was ignored")
	}
}

// If two replicas report to lead, the one in the newer term does, in whatever order they report.
func TestTheLeaderOfTheNewestTermCounts(t *testing.T) {
	w, d := startCluster(t, 3, 3, (*cluster).upReplicated)
	w.env.Advance(3 * time.Second)
	e := d.shards.byID[2]
	says := func(node shard.NodeID, term uint64) Report {
		return Report{Node: node, Replicas: []ReplicaReport{{Descriptor: e.Descriptor, Term: term, Leading: true}}}
	}
	for i, reports := range [][]Report{{says(1, 20), says(2, 21)}, {says(2, 21), says(3, 19)}, {says(3, 19)}} {
		d.eventSeq++
		d.mergeReports(reports, nil, d.eventSeq)
		if want := shard.NodeID(2); e.Leader != want {
			t.Fatalf("poll %d: node %d leads", i, e.Leader)
		}
	}
	// The leader's node answers and does not report to lead.
	d.eventSeq++
	d.mergeReports([]Report{says(3, 19), {Node: 2}}, nil, d.eventSeq)
	if e.Leader != 0 {
		t.Fatalf("node %d leads", e.Leader)
	}
}

func TestAnswersToAnEarlierRunAreDropped(t *testing.T) {
	w := newCluster(t, 3, 3)
	d := w.newDriver()
	d.Start(1)
	w.env.Advance(20 * time.Millisecond)
	d.Stop(1)
	d.Start(2)
	d.submit(d.leadership.run, func() { t.Error("the second run received an answer to the first") })
	w.env.Advance(0)
}

// At the limit on steps, each step that ends lets the next one begin at once.
func TestDeferredStepsBeginAtOnce(t *testing.T) {
	w := newCluster(t, 3, 100)
	w.newLimitedDriver(placement.Limits{StepsMax: 2}).Start(1)
	w.until(5*time.Second, "up-replicated, two steps at a time", w.upReplicated)
}

// A leader's report replaces the driver's descriptor, even with an older epoch.
func TestALeadersReportCorrectsTheDescriptor(t *testing.T) {
	w := newCluster(t, 3, 3)
	d := w.newDriver()
	d.Start(1)
	w.env.Run(time.Second, func() bool { return d.shards.byID[2] != nil })
	ahead := d.shards.byID[2].Descriptor.Clone()
	ahead.Epoch.ConfVersion += 9
	d.shards.byID[2].Descriptor = ahead
	w.until(10*time.Second, "up-replicated", w.upReplicated)
}

func TestARefusalCarriesTheCurrentDescriptor(t *testing.T) {
	w, d := startCluster(t, 3, 1, (*cluster).upReplicated)
	w.env.Advance(3 * time.Second)
	e := d.shards.byID[2]
	newer := e.Descriptor.Clone()
	newer.Epoch.ConfVersion += 5
	st, ok := d.plan.Next(&e.Shard)
	if ok {
		t.Fatalf("%v", &st)
	}
	e.steps.failures = 0
	d.stepFailed(e, &st, errors.Join(&shard.WrongShardError{Shard: 2, Descriptors: []shard.Descriptor{newer}}))
	if e.Descriptor.Epoch != newer.Epoch || !e.InBackoff {
		t.Fatalf("%+v", e.Shard)
	}
}

func TestMissingShardsAndNodesAreForgotten(t *testing.T) {
	w, d := startCluster(t, 3, 10, (*cluster).upReplicated)
	w.nodes[4] = true // it answers, and never registers
	w.env.Advance(2 * time.Second)
	if len(d.nodes.byID) != 4 {
		t.Fatalf("%d nodes are known", len(d.nodes.byID))
	}
	w.shards = w.shards[:5]
	w.nodes[3], w.nodes[4] = false, false
	w.env.Advance(2 * forgetAfter)
	if len(d.shards.byID) != 5 || len(d.shards.sorted) != 5 || len(d.nodes.byID) != 3 {
		t.Fatalf("%d shards and %d nodes are remembered", len(d.shards.byID), len(d.nodes.byID))
	}
}

// BenchmarkUpReplicate measures the up-replication of 1,000 shards, with the fake cluster.
func BenchmarkUpReplicate(b *testing.B) {
	for b.Loop() {
		w := newCluster(b, 3, 1000)
		w.newDriver().Start(1)
		w.until(20*time.Second, "up-replicated", w.upReplicated)
	}
}
