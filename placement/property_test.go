package placement

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/shard"
)

// drawView returns any view, whether or not a cluster could get there.
func drawView(t *rapid.T) (v View) {
	nodes := rapid.IntRange(1, 6).Draw(t, "nodes")
	trouble := rapid.IntRange(0, 2).Draw(t, "trouble") // 2, 4 or no nodes in ten are not well
	for id := 1; id <= nodes; id++ {
		n := Node{ID: shard.NodeID(id), Live: true}
		if rapid.IntRange(1, 10).Draw(t, "well") <= 2*trouble {
			n.State = rapid.SampledFrom([]shard.NodeState{shard.Serving, shard.Draining, shard.Decommissioning}).Draw(t, "state")
			n.Live = rapid.Bool().Draw(t, "live")
			n.Dead = !n.Live && rapid.Bool().Draw(t, "dead")
		}
		n.Locality = shard.Locality(rapid.SampledFrom([]string{"", "zone=a", "zone=b", "zone=c"}).Draw(t, "locality"))
		if rapid.Bool().Draw(t, "disk known") {
			n.Capacity = rapid.Uint64Range(1, 1<<40).Draw(t, "capacity")
			n.Available = n.Capacity - n.Capacity*rapid.Uint64Range(0, 100).Draw(t, "used")/100
		}
		v.Nodes = append(v.Nodes, n)
	}
	v.AwaitingNodes, v.Paused, v.Rebalance = rapid.Bool().Draw(t, "awaiting nodes"), rapid.Bool().Draw(t, "paused"), rapid.Bool().Draw(t, "rebalance")
	for id := range rapid.IntRange(1, 20).Draw(t, "shards") {
		v.Shards = append(v.Shards, drawShard(t, shard.ID(id+1), nodes))
	}
	return v
}

func drawShard(t *rapid.T, id shard.ID, nodes int) *Shard {
	s := &Shard{Commit: rapid.Uint64Range(1, 300).Draw(t, "commit"), UpReplicated: rapid.Bool().Draw(t, "up-replicated"), SpareLearners: rapid.Bool().Draw(t, "spare learners"),
		InBackoff: rapid.IntRange(0, 9).Draw(t, "in backoff") == 0}
	d := shard.Descriptor{ID: id, Epoch: shard.Epoch{Version: 1, ConfVersion: rapid.Uint64Range(1, 9).Draw(t, "conf")}, NextReplica: 1}
	joint := rapid.IntRange(0, 7).Draw(t, "joint") == 0
	wanted := rapid.IntRange(1, 4).Draw(t, "voters")
	var leads []shard.NodeID
	for _, n := range rapid.SliceOfNDistinct(rapid.IntRange(1, nodes), 1, nodes, rapid.ID[int]).Draw(t, "members") {
		r := shard.Replica{ID: d.NextReplica, Node: shard.NodeID(n), Role: shard.Learner}
		if len(d.Replicas) < wanted {
			r.Role = shard.Voter
		}
		if joint && len(d.Replicas) > 0 {
			r.Role = rapid.SampledFrom([]shard.Role{shard.Voter, shard.Learner, shard.Incoming, shard.Outgoing}).Draw(t, "role")
		}
		d.Replicas = append(d.Replicas, r)
		d.NextReplica += shard.ReplicaID(rapid.IntRange(1, 3).Draw(t, "gap"))
		if r.Role == shard.Voter {
			leads = append(leads, r.Node)
		}
		if rapid.IntRange(0, 4).Draw(t, "known") > 0 { // else nothing is known of it
			s.Progress = append(s.Progress, Progress{Replica: r.ID, Match: s.Commit - min(s.Commit, rapid.Uint64Range(0, 100).Draw(t, "lag")),
				Active: rapid.IntRange(0, 3).Draw(t, "active") > 0, Snapshot: rapid.IntRange(0, 4).Draw(t, "snapshot") == 0})
		}
	}
	if d.ID == shard.MetaID || rapid.IntRange(0, 3).Draw(t, "suggests a split") == 0 {
		s.SplitKey, s.SplitReason = shard.UserKey(rapid.SliceOfN(rapid.Byte(), 0, 2).Draw(t, "at")), "size"
	}
	s.Bytes = rapid.Uint64Range(0, 1<<30).Draw(t, "bytes")
	s.Load.Writes = rapid.Float64Range(0, 1e4).Draw(t, "load")
	d.Span = shard.UserSpan()
	s.Descriptor = d
	if rapid.IntRange(0, 5).Draw(t, "led") > 0 {
		s.Leader = rapid.SampledFrom(leads).Draw(t, "leader")
	}
	node := rapid.IntRange(0, nodes)
	if rapid.IntRange(0, 5).Draw(t, "relocation") == 0 {
		s.Relocation = &Relocation{Source: shard.NodeID(node.Draw(t, "source")), Target: shard.NodeID(node.Draw(t, "target")), Automatic: rapid.Bool().Draw(t, "auto")}
	}
	if rapid.IntRange(0, 5).Draw(t, "busy") == 0 {
		st := s.step(TransferLeader)
		st.Node, st.Replica = leads[0], d.Replicas[0].ID
		s.InFlight = &st
	}
	return s
}

// Every step for any view is sound: it fits the shard as it is, is sent to its leader, gives
// nothing to a node that takes nothing, and leaves the shard with as many voters as it had, or
// with all that it should have. The same view gives the same steps.
func TestEveryStepIsSound(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for range 20 { // views are small, and most are at rest
			everyStepIsSound(t)
		}
	})
}

// FuzzDecide is TestEveryStepIsSound with the choices of a fuzzer.
func FuzzDecide(f *testing.F) { f.Fuzz(rapid.MakeFuzz(everyStepIsSound)) }

func everyStepIsSound(t *rapid.T) {
	v := drawView(t)
	limits := Limits{StepsMax: rapid.IntRange(1, 10).Draw(t, "steps at most")}
	steps := decide(v, limits)
	if first, again := stepTexts(steps), stepTexts(decide(v, limits)); !slices.Equal(first, again) {
		t.Fatalf("the same view gives %q, and %q", first, again)
	}
	inFlight := 0
	for _, s := range v.Shards {
		if s.InFlight != nil {
			inFlight++
		}
	}
	if len(steps) > 0 && len(steps)+inFlight > limits.StepsMax {
		t.Fatalf("%d steps besides %d in flight, at most %d", len(steps), inFlight, limits.StepsMax)
	}
	seen := map[shard.ID]bool{}
	for i := range steps {
		st := &steps[i]
		s := v.Shards[st.Shard-1]
		if seen[st.Shard] || s.InFlight != nil || s.InBackoff {
			t.Fatalf("%v, and the shard has another step, or none is to be decided for it", st)
		}
		seen[st.Shard] = true
		if st.Epoch != s.Descriptor.Epoch || st.Leader != s.Leader || s.Leader == 0 {
			t.Fatalf("%v of %+v led by %d", st, s.Descriptor, s.Leader)
		}
		checkStep(t, &v, s, st)
	}
}

func stepTexts(steps []Step) (texts []string) {
	for i := range steps {
		texts = append(texts, steps[i].String())
	}
	return texts
}

// takes reports whether a node may be given a replica or a leader.
func (v *View) takes(id shard.NodeID) bool {
	return slices.ContainsFunc(v.Nodes, func(n Node) bool { return n.ID == id && n.Live && !n.Dead && n.State == shard.Serving })
}

// full reports whether hardly anything of a node's disk is free.
func (v *View) full(id shard.NodeID) bool {
	return slices.ContainsFunc(v.Nodes, func(n Node) bool {
		return n.ID == id && n.Capacity > 0 && n.Available < min(freeReserveMax, n.Capacity/21)
	})
}

// checkStep checks what a step does to the shard, not how it was found.
func checkStep(t *rapid.T, v *View, s *Shard, st *Step) {
	d := &s.Descriptor
	if st.Kind == TransferLeader {
		r, ok := d.Replica(st.Replica)
		if !ok || r.Node != st.Node || r.Role != shard.Voter || r.Node == s.Leader || !v.takes(r.Node) || d.IsJoint() || !s.caughtUp(r.ID) {
			t.Fatalf("%v of %+v", st, d)
		}
		return
	}
	if st.Kind == Split {
		split := shard.SplitRequest{Shard: d.ID, Epoch: st.Epoch, Keys: st.SplitKeys, Child: 1000}
		if _, _, err := split.Splits(d); err != nil || v.Paused || s.Relocation != nil || voterCount(d) != len(d.Replicas) || d.ID == shard.MetaID {
			t.Fatalf("%v of %+v: %v", st, d, err)
		}
		return
	}
	m := st.Membership()
	next, err := m.Apply(d)
	if err != nil {
		t.Fatalf("%v of %+v: %v", st, d, err)
	}
	before, after := voterCount(d), voterCount(&next)
	switch st.Kind {
	case AddLearner:
		// A relocation may wait for a silent target, but never begins with one.
		if !v.takes(st.Node) || st.Replica != d.NextReplica || v.full(st.Node) {
			t.Fatalf("%v of %+v on nodes %+v", st, d, v.Nodes)
		}
	case RemoveLearner:
		if r, _ := d.Replica(st.Replica); r.Role != shard.Learner {
			t.Fatalf("%v of %+v", st, d)
		}
	case JointChange:
		for _, r := range st.Promoted {
			if !s.caughtUp(r.ID) {
				t.Fatalf("%v, and replica %d has not caught up", st, r.ID)
			}
		}
		for _, r := range st.Demoted {
			if r.Node == s.Leader && before > 1 {
				t.Fatalf("%v demotes the leader on node %d", st, s.Leader)
			}
		}
		if s.Relocation == nil && after < min(before, meta.ReplicationFactor) {
			t.Fatalf("%v leaves %d voters of %d", st, after, before)
		}
	}
	if after == 0 {
		t.Fatalf("%v leaves no voter", st)
	}
}
