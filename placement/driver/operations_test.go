package driver

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// move records an operation that moves a replica.
func (w *cluster) move(id shard.ID, source, target shard.NodeID) (op catalog.Operation) {
	w.t.Helper()
	answered := false
	w.records.BeginOperation(catalog.Operation{Shard: id, Source: source, Target: target}, func(got catalog.Operation, err error) {
		if err != nil {
			w.t.Error(err)
		}
		op, answered = got, true
	})
	w.until(time.Minute, "an operation recorded", func() bool { return answered })
	return op
}

// operation returns the record of the last operation of a shard.
func (w *cluster) operation(id shard.ID) (op catalog.Operation) {
	answered := false
	w.records.ListOperations(func(ops []catalog.Operation, err error) {
		for _, got := range ops {
			if got.Shard == id {
				op = got
			}
		}
		answered = true
	})
	w.until(time.Minute, "operations listed", func() bool { return answered })
	return op
}

func (w *cluster) setNodeState(n shard.NodeID, state shard.NodeState) {
	w.t.Helper()
	answered := false
	w.records.SetNodeState(n, state, 0, func(_ router.NodeRecord, err error) {
		if err != nil {
			w.t.Error(err)
		}
		answered = true
	})
	w.until(time.Minute, "a node's state set", func() bool { return answered })
}

func (w *cluster) nodeState(n shard.NodeID) shard.NodeState {
	r, err := router.DecodeNodeRecord(w.kv.Get(router.NodeKey(n)))
	if err != nil {
		w.t.Fatal(err)
	}
	return r.State
}

// replicasOn returns the number of voters on a node, and of all replicas.
func (w *cluster) replicasOn(n shard.NodeID) (voters, all int) {
	for _, s := range w.shards {
		if r, ok := s.d.ReplicaOn(n); ok {
			all++
			if r.Role == shard.Voter {
				voters++
			}
		}
	}
	return voters, all
}

// nodeWithout returns a node without a replica of a shard.
func (w *cluster) nodeWithout(id shard.ID) shard.NodeID {
	for n := range shard.NodeID(len(w.nodes) + 1) {
		if _, member := w.shards[id-1].d.ReplicaOn(n); n > 0 && !member {
			return n
		}
	}
	w.t.Fatalf("every node has a replica of shard %d", id)
	return 0
}

// steady reports whether every shard has three live voters and no other replica.
func (w *cluster) steady() bool {
	for _, s := range w.shards {
		if len(s.d.Replicas) != 3 || s.d.IsJoint() || s.leader == 0 {
			return false
		}
		for _, r := range s.d.Replicas {
			if r.Role != shard.Voter || !w.nodes[r.Node] {
				return false
			}
		}
	}
	return true
}

func withTuning(d *Driver, t Tuning) *Driver {
	d.Tune(func(tuning *Tuning) { *tuning = t })
	return d
}

// fewestLiveVoters returns the least number of voters on live nodes of any shard.
func (w *cluster) fewestLiveVoters() int {
	least := 99
	for _, s := range w.shards {
		n := 0
		for _, r := range s.d.Replicas {
			if (r.Role == shard.Voter || r.Role == shard.Outgoing) && w.nodes[r.Node] {
				n++
			}
		}
		least = min(least, n)
	}
	return least
}

func TestAMoveIsCarriedOut(t *testing.T) {
	w := newCluster(t, 4, 8)
	d := w.newDriver()
	d.Start(1)
	w.until(10*time.Second, "up-replicated", func() bool { return w.checkVoters(3) == nil })
	w.env.Advance(2 * time.Second)
	s := w.shards[3]
	source := s.leader // leadership has to leave first
	target := w.nodeWithout(s.d.ID)
	w.move(s.d.ID, source, target)
	took := w.until(20*time.Second, "moved", func() bool { return w.operation(s.d.ID).State == catalog.OperationDone })
	if r, ok := s.d.ReplicaOn(target); !ok || r.Role != shard.Voter || len(s.d.Replicas) != 3 || s.d.IsJoint() {
		t.Fatalf("%+v", s.d.Replicas)
	}
	if _, there := s.d.ReplicaOn(source); there || s.leader == source {
		t.Fatalf("%+v led by %d", s.d.Replicas, s.leader)
	}
	t.Logf("moved after %v", took)
	// It stays.
	epoch := s.d.Epoch
	w.env.Advance(30 * time.Second)
	if s.d.Epoch != epoch {
		t.Fatalf("placement went on with %+v", s.d)
	}
}

// The next driver continues an operation, whenever the first one stops. It never takes the
// operation's learner for a spare one.
func TestTheNextDriverContinuesAnOperation(t *testing.T) {
	for at := time.Duration(0); at < 1200*time.Millisecond; at += 60 * time.Millisecond {
		w := newCluster(t, 4, 4)
		first, second := w.newDriver(), w.newDriver()
		first.Start(1)
		w.until(10*time.Second, "up-replicated", func() bool { return w.checkVoters(3) == nil })
		w.env.Advance(2 * time.Second)
		s := w.shards[2]
		source := s.d.Replicas[0].Node
		target := w.nodeWithout(s.d.ID)
		w.move(s.d.ID, source, target)
		w.env.Advance(at)
		first.Stop(1)
		w.env.Advance(50 * time.Millisecond)
		second.Start(2)
		w.until(30*time.Second, "moved", func() bool { return w.operation(s.d.ID).State == catalog.OperationDone })
		if r, ok := s.d.ReplicaOn(target); !ok || r.Role != shard.Voter || len(s.d.Replicas) != 3 || s.d.NextReplica != 5 {
			t.Fatalf("stopped after %v: %+v, next %d", at, s.d.Replicas, s.d.NextReplica)
		}
	}
}

func TestAnOperationWithoutProgressFails(t *testing.T) {
	w := newCluster(t, 4, 2)
	d := w.newDriver()
	d.Start(1)
	w.until(10*time.Second, "up-replicated", func() bool { return w.checkVoters(3) == nil })
	w.env.Advance(2 * time.Second)
	s := w.shards[2]
	source := s.d.Replicas[0].Node
	target := w.nodeWithout(s.d.ID)
	w.snapshots[target] = snapshotsMax // it never receives another snapshot
	w.move(s.d.ID, source, target)
	w.env.Advance(relocationTimeout / 2)
	if op := w.operation(s.d.ID); op.State != catalog.OperationRunning {
		t.Fatalf("%+v", op)
	}
	statuses := d.Summary().Operations
	if len(statuses) != 1 || !strings.Contains(statuses[0].Text, "snapshot") {
		t.Errorf("%+v", statuses)
	}
	w.env.Advance(relocationTimeout)
	op := w.operation(s.d.ID)
	if op.State != catalog.OperationFailed || !strings.Contains(op.Reason, "snapshot") || op.Ended != unixNow {
		t.Fatalf("%+v", op)
	}
	// Nothing is left of it.
	if len(s.d.Replicas) != 3 || s.d.IsJoint() {
		t.Fatalf("%+v", s.d.Replicas)
	}
	if len(d.Summary().Operations) != 0 || len(d.Summary().Shards) != 0 {
		t.Errorf("%+v", d.Summary())
	}
}

func TestACancelledOperationLeavesNothingBehind(t *testing.T) {
	for at := time.Duration(0); at < 1200*time.Millisecond; at += 80 * time.Millisecond {
		w := newCluster(t, 4, 2)
		w.newDriver().Start(1)
		w.until(10*time.Second, "up-replicated", func() bool { return w.checkVoters(3) == nil })
		w.env.Advance(2 * time.Second)
		s := w.shards[2]
		target := w.nodeWithout(s.d.ID)
		op := w.move(s.d.ID, s.d.Replicas[0].Node, target)
		w.env.Advance(at)
		w.records.EndOperation(s.d.ID, op.ID, catalog.OperationCancelled, "", 0, func(catalog.Operation, error) {})
		w.env.Advance(20 * time.Second)
		if !w.steady() {
			t.Fatalf("cancelled after %v: %+v", at, s.d.Replicas)
		}
	}
}

func TestACancelledOperationDoesNotGoOn(t *testing.T) {
	w, _ := startCluster(t, 4, 2, (*cluster).steady)
	w.env.Advance(2 * time.Second)
	s := w.shards[2]
	target := w.nodeWithout(s.d.ID)
	w.snapshots[target] = snapshotsMax // it waits
	op := w.move(s.d.ID, s.d.Replicas[0].Node, target)
	w.env.Advance(5 * time.Second)
	if _, added := s.d.ReplicaOn(target); !added {
		t.Fatal("it has not begun")
	}
	w.records.EndOperation(s.d.ID, op.ID, catalog.OperationCancelled, "", 0, func(catalog.Operation, error) {})
	w.until(spareLearnerAfter+5*time.Second, "nothing left of it", w.steady)
	if w.operation(s.d.ID).State != catalog.OperationCancelled {
		t.Error("its record has changed")
	}
}

func TestNothingIsDecidedBeforeTheRecordsWereRead(t *testing.T) {
	w := newCluster(t, 3, 4)
	broken := true
	w.kv.Fault = func(*shard.Command) (error, bool) {
		if broken {
			return shard.ErrUnavailable, false
		}
		return nil, true
	}
	w.newDriver().Start(1)
	w.env.Advance(30 * time.Second)
	if w.changes != 0 {
		t.Fatalf("%d changes", w.changes)
	}
	broken = false
	w.until(30*time.Second, "up-replicated", w.upReplicated)
}

func TestADeadNodesReplicasAreRebuiltElsewhere(t *testing.T) {
	w, d := newTunedCluster(t, 4, 40, Tuning{DeadAfter: 20 * time.Second})
	w.env.Advance(5 * time.Second)
	w.kill(2)
	changes := w.changes
	w.env.Advance(15 * time.Second)
	if w.changes != changes {
		t.Fatalf("%d changes before the node was dead", w.changes-changes)
	}
	w.until(30*time.Second, "rebuilt", w.steady)
	if _, all := w.replicasOn(2); all != 0 {
		t.Fatalf("%d replicas are still on the dead node", all)
	}
	w.env.Advance(2 * time.Second)
	for _, n := range d.Summary().Nodes {
		if n.ID == 2 && (!n.Dead || n.Live || n.Silence < 20*time.Second || n.Replicas != 0) {
			t.Errorf("%+v", n)
		}
	}
	// It may come back and is used again.
	w.nodes[2] = true
	w.env.Advance(20 * time.Second)
	if !w.steady() {
		t.Fatal("no longer steady")
	}
}

// A node that was lost before it registered is known only from the shards that list it.
func TestADeadNodeWithoutARecordIsReplaced(t *testing.T) {
	w := newCluster(t, 3, 6)
	w.nodes[4] = true
	d := withTuning(w.newDriver(), Tuning{DeadAfter: 2 * forgetAfter})
	d.Start(1)
	w.until(10*time.Second, "up-replicated", w.steady)
	w.kill(3)
	w.until(3*forgetAfter, "rebuilt on a node without a record", w.steady)
	w.kill(4)
	w.nodes[3] = true
	w.until(3*forgetAfter, "rebuilt by the driver that has seen it", w.steady)
	if _, all := w.replicasOn(4); all != 0 {
		t.Fatalf("%d replicas are still on the dead node", all)
	}
	w.nodes[4] = true
	w.kill(3)
	w.until(3*forgetAfter, "rebuilt on a node without a record", w.steady)
	w.kill(4)
	w.nodes[3] = true
	d.Stop(1)
	withTuning(w.newDriver(), Tuning{DeadAfter: 10 * time.Second}).Start(2)
	w.until(30*time.Second, "rebuilt by a driver that has never seen it", w.steady)
	if _, all := w.replicasOn(4); all != 0 {
		t.Fatalf("%d replicas are still on the dead node", all)
	}
}

func TestADeadNodesReplicasStayWithoutAnotherNode(t *testing.T) {
	w, d := newTunedCluster(t, 3, 6, Tuning{DeadAfter: 10 * time.Second})
	w.kill(3)
	changes := w.changes
	w.env.Advance(time.Minute)
	if w.changes != changes {
		t.Fatalf("%d changes", w.changes-changes)
	}
	summary := d.Summary()
	if len(summary.Shards) != len(w.shards) || !strings.Contains(summary.Shards[0].Text, "start another node") {
		t.Errorf("%+v", summary.Shards)
	}
	if n := summary.Nodes[2]; n.Unplaceable != len(w.shards) || !n.Dead {
		t.Errorf("%+v", n)
	}
	// A fourth node takes them.
	w.join(4)
	w.until(20*time.Second, "rebuilt", w.steady)
}

func TestSummaryNamesARepairThatLacksSpace(t *testing.T) {
	w, d := newTunedCluster(t, 3, 6, Tuning{DeadAfter: 10 * time.Second})
	w.disks = map[shard.NodeID][2]uint64{4: {100 << 30, 1 << 30}}
	w.join(4)
	w.kill(3)
	w.env.Advance(time.Minute)
	if n := d.Summary().Nodes[2]; !strings.Contains(n.Waiting, "disk space") {
		t.Errorf("%+v", n)
	}
	clear(w.disks)
	w.until(20*time.Second, "the repair runs", func() bool { return d.Summary().Nodes[2].Waiting == "" })
	if n := d.Summary().Nodes[2]; n.Replicas == 0 {
		t.Errorf("the repair was reported as waiting until its end: %+v", n)
	}
}

// After a driver was suspended, or has started, no node is dead at once: silence counts only
// while the driver polls.
func TestSilenceCountsOnlyWhilePolling(t *testing.T) {
	w, d := newTunedCluster(t, 4, 6, Tuning{DeadAfter: 30 * time.Second})
	w.env.Advance(2 * time.Second)
	d.nodes.silenceAt -= time.Hour // as if no poll had ended for so long
	w.silent[2], w.silent[3], w.silent[4] = true, true, true
	changes := w.changes
	w.env.Advance(6 * time.Second)
	for _, n := range d.Summary().Nodes {
		if n.Dead || n.Silence > 15*time.Second {
			t.Errorf("%+v", n)
		}
	}
	if w.changes != changes {
		t.Errorf("%d changes", w.changes-changes)
	}
	// A new driver starts to count at zero.
	w.env.Advance(18 * time.Second)
	second := withTuning(w.newDriver(), Tuning{DeadAfter: 30 * time.Second})
	d.Stop(1)
	second.Start(2)
	w.env.Advance(20 * time.Second)
	for _, n := range second.Summary().Nodes {
		if n.Dead {
			t.Errorf("%+v", n)
		}
	}
}

func TestADrainingNodeLeadsNothingAndKeepsItsReplicas(t *testing.T) {
	w, _ := startCluster(t, 3, 30, (*cluster).upReplicated)
	w.env.Advance(2 * time.Second)
	w.setNodeState(2, shard.Draining)
	w.until(10*time.Second, "no leader on the node", func() bool { return w.leaders()[1] == 0 })
	if voters, _ := w.replicasOn(2); voters != len(w.shards) {
		t.Errorf("%d voters are left on the node", voters)
	}
	w.env.Advance(20 * time.Second)
	if w.leaders()[1] != 0 {
		t.Fatal("it leads again")
	}
	w.setNodeState(2, shard.Serving)
	w.until(20*time.Second, "leaders in balance", w.upReplicated)
}

// A draining node without leaders in the summary is reported as drained, and may be stopped. It may have got a
// leader since the last poll, from an operator or by an election.
func TestANodeIsNotDrainedByAnOldPoll(t *testing.T) {
	for offset := time.Duration(0); offset < fullPollIntervalMin; offset += fullPollIntervalMin / 10 {
		w, d := startCluster(t, 3, 1, (*cluster).steady)
		w.env.Advance(2*time.Second + offset)
		i := slices.Index(w.leaders(), 0)
		node := shard.NodeID(i + 1)
		w.shards[1].lead(node)
		w.setNodeState(node, shard.Draining)
		d.queue.Submit(d.readRecords)
		w.silent[node] = true // its first answers are lost
		w.after(2*offset, func() { w.silent[node] = false })
		for drained, end := false, w.env.Now()+10*time.Second; !drained; w.env.Advance(callTime / 2) {
			n := d.Summary().Nodes[i]
			if drained = n.State == shard.Draining && n.Leaders == 0; drained && w.leaders()[i] > 0 || w.env.Now() > end {
				t.Fatalf("after %v: node %d leads %d shards, and its summary is %+v", offset, node, w.leaders()[i], n)
			}
		}
	}
}

func TestANodeIsNotDrainedWhileALeaderMovesToIt(t *testing.T) {
	w, d := startCluster(t, 3, 1, (*cluster).steady)
	w.env.Advance(2 * time.Second)
	i := slices.Index(w.leaders(), 0)
	node := shard.NodeID(i + 1)
	d.shards.sorted[1].InFlight = &placement.Step{Kind: placement.TransferLeader, Node: node}
	d.nodes.get(node).record.State = shard.Draining
	if d.publishSummary(nil, w.env.Now()); d.Summary().Nodes[i].Leaders != 1 {
		t.Errorf("%+v", d.Summary().Nodes[i])
	}
}

// A node that stops has handed its leaders over. It answers the polls until it is gone, and gets no
// leaders back.
func TestAStoppingNodeGetsNoLeaders(t *testing.T) {
	w, d := startCluster(t, 3, 30, (*cluster).upReplicated)
	w.env.Advance(2 * time.Second)
	d.NodeStops(2)
	for _, s := range w.shards {
		if s.leader == 2 {
			s.leader = 1
		}
	}
	w.env.Advance(fullPollIntervalMin / 2)
	if n := w.leaders()[1]; n != 0 {
		t.Errorf("it got %d leaders", n)
	}
	w.env.Advance(20 * time.Second) // it did not stop after all: its reports say so
	if w.leaders()[1] == 0 {
		t.Error("it never leads again")
	}
}

func TestANodeGetsLeadersWhenItHasIndexedItsKeys(t *testing.T) {
	w := newCluster(t, 3, 30)
	w.indexing = 2
	w.newDriver().Start(1)
	if w.env.Advance(30 * time.Second); w.leaders()[1] != 0 || w.leaders()[2] == 0 {
		t.Errorf("leaders while node 2 indexes: %v", w.leaders())
	}
	w.indexing = 0
	w.until(10*time.Second, "leaders on all nodes", w.upReplicated)
}

// A drain that cannot go on says what it waits for.
func TestADrainSaysWhatItWaitsFor(t *testing.T) {
	w, d := startCluster(t, 3, 6, (*cluster).steady)
	w.silent[1], w.silent[3] = true, true
	w.env.Advance(10 * time.Second)
	w.setNodeState(2, shard.Draining)
	w.env.Advance(5 * time.Second)
	if n := d.Summary().Nodes[1]; n.Leaders > 0 && !strings.HasPrefix(n.Waiting, "shard ") || n.Leaders == 0 {
		t.Errorf("%+v", n)
	}
}

func TestADecommissionedNodeIsEmptiedAndRemoved(t *testing.T) {
	for _, alive := range []bool{true, false} {
		w, _ := startCluster(t, 4, 30, (*cluster).steady)
		w.env.Advance(2 * time.Second)
		if !alive {
			w.kill(2)
		}
		w.setNodeState(2, shard.Decommissioning)
		w.until(60*time.Second, "removed", func() bool {
			if n := w.fewestLiveVoters(); n < 2 {
				t.Fatalf("a shard has %d live voters", n)
			}
			if _, all := w.replicasOn(2); all > 0 && w.nodeState(2) == shard.Removed {
				t.Fatal("removed with replicas")
			}
			return w.nodeState(2) == shard.Removed
		})
		if !w.steady() {
			t.Fatal("not steady")
		}
		w.env.Advance(10 * time.Second)
		if _, all := w.replicasOn(2); all != 0 {
			t.Fatalf("%d replicas went to a removed node", all)
		}
	}
}

// A decommissioned node is not removed while it reports a replica, or while the directory lists
// one.
func TestANodeIsRemovedOnlyWhenItIsEmpty(t *testing.T) {
	w, _ := startCluster(t, 4, 3, (*cluster).steady)
	lost := shard.Descriptor{ID: 77, Span: shard.Span{Start: shard.UserKey([]byte("z")), End: shard.UserSpan().End}, Epoch: shard.Epoch{Version: 1, ConfVersion: 1},
		Replicas: []shard.Replica{{ID: 1, Node: 2, Role: shard.Voter}}, NextReplica: 2}
	key := router.DirectoryKey(lost.Span.Start)
	w.kv.Put(key, router.AppendDirectoryRecord(nil, &router.DirectoryRecord{Descriptor: lost}))
	w.setNodeState(2, shard.Decommissioning)
	w.env.Advance(30 * time.Second)
	if _, all := w.replicasOn(2); all != 0 || w.nodeState(2) != shard.Decommissioning {
		t.Fatalf("%d replicas, and the node is %v", all, w.nodeState(2))
	}
	w.extraReplicas = map[shard.NodeID]int{2: 1}
	w.kv.Delete(key)
	w.env.Advance(10 * time.Second)
	if w.nodeState(2) != shard.Decommissioning {
		t.Fatal("removed although it reports a replica")
	}
	w.extraReplicas = nil
	w.until(10*time.Second, "removed", func() bool { return w.nodeState(2) == shard.Removed })
}

// A decommissioned node is not removed while the directory has no shard for some keys. A child
// that no leader has recorded yet may have a replica there.
func TestANodeIsNotRemovedWhileTheDirectoryHasAGap(t *testing.T) {
	w, _ := startCluster(t, 4, 3, (*cluster).steady)
	parent := w.shards[len(w.shards)-1].d
	split := shard.Split{Shard: parent.ID, Epoch: parent.Epoch, Key: append(slices.Clone(parent.Span.Start), 0xff, 0xff), Child: 99}
	parentAfter, child, err := split.Apply(&parent)
	if err != nil {
		t.Fatal(err)
	}
	// Neither record lists the node.
	child.Replicas = slices.DeleteFunc(child.Clone().Replicas, func(r shard.Replica) bool { return r.Node == 2 })
	parentAfter.Replicas = child.Replicas
	w.setNodeState(2, shard.Decommissioning)
	for _, recorded := range []shard.Descriptor{parentAfter, child} {
		for range 2000 { // whatever the driver does meanwhile
			w.kv.Delete(router.DirectoryKey(parent.Span.Start))
			w.record(recorded)
			w.env.Advance(5 * time.Millisecond)
			if w.nodeState(2) != shard.Decommissioning {
				t.Fatalf("removed with only [%q, %q) recorded of [%q, %q)", recorded.Span.Start, recorded.Span.End, parent.Span.Start, parent.Span.End)
			}
		}
		w.kv.Delete(router.DirectoryKey(recorded.Span.Start))
	}
	if _, all := w.replicasOn(2); all != 0 {
		t.Fatalf("%d replicas are left", all)
	}
	w.record(parentAfter)
	w.record(child)
	w.until(10*time.Second, "removed", func() bool { return w.nodeState(2) == shard.Removed })
}

func TestDirectoryGap(t *testing.T) {
	all := shard.UserSpan()
	span := func(start, end []byte) catalog.DirectoryRow {
		return catalog.DirectoryRow{DirectoryRecord: router.DirectoryRecord{Descriptor: shard.Descriptor{Span: shard.Span{Start: start, End: end}}}}
	}
	c, m := shard.UserKey([]byte("c")), shard.UserKey([]byte("m"))
	meta := span(shard.SystemSpan().Start, shard.SystemSpan().End)
	for _, x := range []struct {
		rows []catalog.DirectoryRow
		want []byte
	}{
		{nil, all.Start},
		{[]catalog.DirectoryRow{meta}, all.Start},
		{[]catalog.DirectoryRow{meta, span(all.Start, all.End)}, nil},
		{[]catalog.DirectoryRow{span(all.Start, c), span(c, m), span(m, all.End)}, nil},
		{[]catalog.DirectoryRow{span(all.Start, c), span(m, all.End)}, c},
		{[]catalog.DirectoryRow{span(all.Start, c), span(c, m)}, m},
		{[]catalog.DirectoryRow{span(c, all.End)}, all.Start},
		{[]catalog.DirectoryRow{span(all.Start, all.End), span(c, m)}, nil}, // from before a split
		{[]catalog.DirectoryRow{span(all.Start, m), span(c, c), span(m, all.End)}, nil},
	} {
		if got := directoryGap(x.rows); !slices.Equal(got, x.want) {
			t.Errorf("%+v: %q, want %q", x.rows, got, x.want)
		}
	}
}

func TestANewNodeGetsItsShareOfReplicas(t *testing.T) {
	w, _ := newTunedCluster(t, 3, 40, Tuning{Rebalance: true})
	w.env.Advance(5 * time.Second)
	changes := w.changes
	w.env.Advance(10 * time.Second)
	if w.changes != changes {
		t.Fatalf("%d changes in a balanced cluster", w.changes-changes)
	}
	w.join(4)
	share := 3 * len(w.shards) / 4
	w.until(2*time.Minute, "balanced", func() bool {
		voters, _ := w.replicasOn(4)
		return voters >= share-2 && w.steady()
	})
	moved, _ := w.replicasOn(4)
	w.env.Advance(30 * time.Second)
	if voters, _ := w.replicasOn(4); voters != moved || !w.steady() {
		t.Errorf("%d voters became %d", moved, voters)
	}
	if want := changes + 4*moved; w.changes != want {
		t.Errorf("%d changes instead of %d: replicas were moved twice", w.changes, want)
	}
}

func TestPausedPlacementOnlyDoesWhatIsAskedFor(t *testing.T) {
	w, d := startCluster(t, 4, 8, (*cluster).steady)
	w.env.Advance(2 * time.Second)
	withTuning(d, Tuning{Paused: true, Rebalance: true, DeadAfter: 5 * time.Second})
	w.kill(4)
	w.env.Advance(time.Minute)
	changes := w.changes
	if w.steady() {
		t.Fatal("rebuilt while paused")
	}
	s := w.shards[2]
	var source shard.NodeID
	for _, r := range s.d.Replicas {
		if r.Node != 4 {
			source = r.Node
		}
	}
	w.nodes[4] = true
	w.move(s.d.ID, source, w.nodeWithout(s.d.ID))
	w.until(20*time.Second, "moved", func() bool { return w.operation(s.d.ID).State == catalog.OperationDone })
	if w.changes != changes+4 {
		t.Errorf("%d changes", w.changes-changes)
	}
}

func TestOperationsThatEndedFirstArePruned(t *testing.T) {
	w := newCluster(t, 3, 1)
	slow := w.move(99, 1, 2)
	for id := shard.ID(100); id < 100+endedOperationsMax+50; id++ {
		op := w.move(id, 1, 2)
		w.records.EndOperation(id, op.ID, catalog.OperationDone, "", unixNow, func(catalog.Operation, error) {})
	}
	w.records.EndOperation(99, slow.ID, catalog.OperationDone, "", unixNow+1, func(catalog.Operation, error) {})
	w.env.Advance(time.Minute)
	w.newDriver().Start(1)
	w.env.Advance(20 * time.Second)
	if first := w.operation(100); first.ID != 0 {
		t.Errorf("%+v is still there", first)
	}
	if n := w.operation(100 + endedOperationsMax + 49); n.ID == 0 {
		t.Error("the last one is gone")
	}
	if w.operation(151).ID == 0 || w.operation(150).ID != 0 {
		t.Errorf("others were removed than those that ended first")
	}
	if w.operation(99).ID == 0 {
		t.Error("the first one is gone, although it ended last")
	}
}

func TestImpossibleOperationsFail(t *testing.T) {
	w, _ := startCluster(t, 4, 2, (*cluster).steady)
	w.setNodeState(4, shard.Draining)
	w.env.Advance(2 * time.Second)
	for _, c := range []struct {
		id             shard.ID
		source, target shard.NodeID
		reason         string
	}{{2, 1, 4, "draining"}, {2, 1, 9, "not known"}, {3, 9, w.nodeWithout(3), "no replica"}, {44, 1, 2, "no node reports"}} {
		w.move(c.id, c.source, c.target)
		w.env.Advance(relocationTimeout + 10*time.Second)
		if op := w.operation(c.id); op.State != catalog.OperationFailed || !strings.Contains(op.Reason, c.reason) {
			t.Errorf("%+v: %+v", c, op)
		}
	}
	if !w.steady() {
		t.Error(fmt.Sprint("not steady: ", w.checkVoters(3)))
	}
}

// Nobody waits for a store that is known to be lost. A node that has merely moved to the address proves nothing.
func TestAReplacedStoreIsDeadAtOnce(t *testing.T) {
	w, _ := newTunedCluster(t, 3, 6, Tuning{DeadAfter: time.Hour})
	register := func(id shard.NodeID, incarnation uint64) {
		w.kv.Put(router.NodeKey(id), router.AppendNodeRecord(nil, &router.NodeRecord{ID: id, Address: "c:1", Incarnation: incarnation}))
	}
	register(3, 1)
	w.kill(3)
	w.join(4)
	register(4, 2)
	w.env.Advance(time.Minute)
	if voters, _ := w.replicasOn(3); voters == 0 {
		t.Fatal("the replicas of a silent node were replaced")
	}
	register(4, 1)
	w.until(time.Minute, "rebuilt", func() bool { _, all := w.replicasOn(3); return all == 0 })
}
