package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// changingCluster is a cluster in which nodes die, drain and leave, and operators move replicas,
// at any moment.
type changingCluster struct {
	*cluster
	disks      map[shard.NodeID]uint64 // capacity, of which half is free
	localities map[shard.NodeID]shard.Locality
	dead       map[shard.NodeID]bool
	state      map[shard.NodeID]shard.NodeState
	slow       map[shard.NodeID]bool
}

func newChangingCluster(t *testing.T, seed uint64) *changingCluster {
	w := &changingCluster{cluster: newCluster(t, seed), dead: map[shard.NodeID]bool{}, state: map[shard.NodeID]shard.NodeState{}, slow: map[shard.NodeID]bool{}}
	w.r = rand.New(rand.NewPCG(seed, 2))
	return w
}

// diversify gives nodes different disks and localities, and shards different sizes, loads and
// splits.
func (w *changingCluster) diversify() {
	w.disks, w.localities = map[shard.NodeID]uint64{}, map[shard.NodeID]shard.Locality{}
	zones := 1 + w.r.IntN(4)
	for n := 1; n <= w.nodes; n++ {
		w.disks[shard.NodeID(n)] = uint64(1+w.r.IntN(3)) << 40
		w.localities[shard.NodeID(n)] = shard.Locality(fmt.Sprintf("zone=%d", w.r.IntN(zones)))
	}
	for _, s := range w.shards {
		s.Bytes = w.r.Uint64N(1 << 30)
		s.Load.Writes = float64(w.r.IntN(2000))
		if s.Descriptor.ID != shard.MetaID && w.r.IntN(4) == 0 {
			s.SplitKey, s.SplitReason = shard.UserKey([]byte{byte(1 + w.r.IntN(200))}), "size"
		}
	}
}

func (w *changingCluster) view() View {
	v := w.cluster.view()
	v.Rebalance = true
	for i := range v.Nodes {
		n := &v.Nodes[i]
		n.Dead, n.State = w.dead[n.ID] && !n.Live, w.state[n.ID]
		if w.slow[n.ID] {
			n.Slow = time.Minute
		}
		n.Locality, n.Capacity, n.Available = w.localities[n.ID], w.disks[n.ID], w.disks[n.ID]/2
	}
	return v
}

// disturb changes a node's state, or begins a relocation.
func (w *changingCluster) disturb() {
	n := shard.NodeID(1 + w.r.IntN(w.nodes))
	switch w.r.IntN(7) {
	case 3:
		w.slow[n] = !w.slow[n]
	case 0:
		w.dead[n] = !w.dead[n]
	case 1:
		w.state[n] = shard.NodeState(w.r.IntN(int(shard.Decommissioning) + 1))
	case 2:
		s := w.shards[w.r.IntN(len(w.shards))]
		s.Relocation = &Relocation{Source: n, Target: shard.NodeID(1 + w.r.IntN(w.nodes))}
	}
	for _, s := range w.shards {
		s.SpareLearners = w.r.IntN(2) == 0
	}
}

// round carries out the steps of one decision, after it has checked each of them.
func (w *changingCluster) round(chaos bool) (steps int) {
	w.pass(chaos)
	w.replaceOutgoingLeaders()
	v := w.view()
	p := NewPlan(v, Limits{})
	for _, s := range w.shards {
		if s.Relocation != nil && s.InFlight == nil {
			if state, _ := p.CheckRelocation(s); state != RelocationRunning {
				s.Relocation = nil
			}
		}
	}
	for _, st := range decide(v, Limits{StepsMax: 1 + w.r.IntN(64)}) {
		steps++
		s := w.shards[st.Shard-1]
		w.checkStep(s, &st)
		s.InFlight = &st
		if st.Relocation != nil {
			s.Relocation = st.Relocation
		}
	}
	for _, s := range w.shards {
		if s.InFlight == nil {
			s.UpReplicated = false
			continue
		}
		if chaos && w.r.IntN(3) == 0 {
			continue
		}
		w.finish(s, !chaos || w.r.IntN(4) > 0)
	}
	return steps
}

// replaceOutgoingLeaders does what groups do by themselves: a leader that does not stay a voter
// hands over to one that does.
func (w *changingCluster) replaceOutgoingLeaders() {
	for _, s := range w.shards {
		if r, _ := s.Descriptor.ReplicaOn(s.Leader); r.Role != shard.Outgoing || s.InFlight != nil {
			continue
		}
		for _, r := range s.Descriptor.Replicas {
			if isVoter(r) && w.live[r.Node] {
				s.Leader = r.Node
			}
		}
	}
}

// checkStep fails the test if a step breaks an invariant.
func (w *changingCluster) checkStep(s *Shard, st *Step) {
	w.t.Helper()
	d := &s.Descriptor
	fail := func(why string) {
		w.t.Fatalf("%s: %v for %+v led by %d, relocation %+v", why, st, d.Replicas, s.Leader, s.Relocation)
	}
	if s.InFlight != nil || st.Epoch != d.Epoch || st.Leader != s.Leader || !w.live[s.Leader] {
		fail("not for this shard as it is")
	}
	candidate := func(n shard.NodeID) bool { return w.live[n] && w.state[n] == shard.Serving }
	switch st.Kind {
	case AddLearner, TransferLeader:
		if !candidate(st.Node) {
			fail("to a node that takes nothing")
		}
	case RemoveLearner:
		if r, _ := d.Replica(st.Replica); r.Role != shard.Learner {
			fail("removes a replica that is not a learner")
		}
	case JointChange:
		demotedMax := len(st.Promoted) + max(0, voterCount(d)-meta.ReplicationFactor)
		if s.Relocation != nil {
			demotedMax = 1 // its replacement may be a voter already
		}
		if len(st.Demoted) > demotedMax {
			fail("demotes a voter without a replacement")
		}
		if m := s.Relocation; m != nil && m.Source != 0 && m.Target != 0 && len(st.Promoted) > 0 {
			if r, _ := d.ReplicaOn(m.Source); r.Role != shard.Voter {
				fail("a move adds a voter and replaces none")
			}
		}
		if lost := w.strands(s, st); lost != 0 {
			fail(fmt.Sprintf("the loss of node %d would strand the shard", lost))
		}
		for _, r := range st.Promoted {
			if !s.caughtUp(r.ID) {
				fail("promotes a learner that lags")
			}
		}
		for _, r := range st.Demoted {
			if r.Node == s.Leader && voterCount(d) > 1 {
				fail("demotes its leader")
			}
		}
	}
}

// strands returns the node of a promoted replica whose loss at this moment would leave the new
// configuration without a majority, while the old one keeps one. It returns 0 if there is none,
// or if all voters that stay are live: then waiting would not help.
func (w *changingCluster) strands(s *Shard, st *Step) shard.NodeID {
	majority := func(nodes []shard.NodeID, lost shard.NodeID) bool {
		live := 0
		for _, n := range nodes {
			if w.live[n] && n != lost {
				live++
			}
		}
		return 2*live > len(nodes)
	}
	var before, after []shard.NodeID
	allStay := true
	for _, r := range s.Descriptor.Replicas {
		if isVoter(r) {
			before = append(before, r.Node)
			if !slices.Contains(st.Demoted, r) {
				after = append(after, r.Node)
				allStay = allStay && w.live[r.Node]
			}
		}
	}
	for _, r := range st.Promoted {
		after = append(after, r.Node)
	}
	for _, r := range st.Promoted {
		if !allStay && majority(before, r.Node) && !majority(after, r.Node) {
			return r.Node
		}
	}
	return 0
}

// checkSettled returns an error if a shard is not as it should be when nothing is decided any
// more.
func (w *changingCluster) checkSettled() error {
	candidates := 0
	for n := 1; n <= w.nodes; n++ {
		if w.state[shard.NodeID(n)] == shard.Serving {
			candidates++
		}
	}
	for _, s := range w.shards {
		onCandidates, all := 0, 0
		for _, r := range s.Descriptor.Replicas {
			if r.Role == shard.Learner && candidates < meta.ReplicationFactor {
				continue // it waits for its node to serve
			}
			if r.Role != shard.Voter {
				return fmt.Errorf("shard %d: a %v is left: %+v", s.Descriptor.ID, r.Role, s.Descriptor.Replicas)
			}
			all++
			if w.state[r.Node] == shard.Serving {
				onCandidates++
			}
			if w.state[r.Node] == shard.Decommissioning && candidates >= meta.ReplicationFactor {
				return fmt.Errorf("shard %d is still on node %d, which leaves: %+v", s.Descriptor.ID, r.Node, s.Descriptor.Replicas)
			}
		}
		if all < min(meta.ReplicationFactor, candidates) || s.Leader == 0 {
			return fmt.Errorf("shard %d led by %d has %d voters: %+v", s.Descriptor.ID, s.Leader, all, s.Descriptor.Replicas)
		}
		faster := slices.ContainsFunc(s.Descriptor.Replicas, func(r shard.Replica) bool {
			return r.Role == shard.Voter && w.state[r.Node] == shard.Serving && !w.slow[r.Node]
		})
		if w.slow[s.Leader] && faster {
			return fmt.Errorf("shard %d is led by node %d, which is slow: %+v, %v", s.Descriptor.ID, s.Leader, s.Descriptor.Replicas, w.slow)
		}
		if onCandidates > 0 && w.state[s.Leader] != shard.Serving {
			return fmt.Errorf("shard %d is led by node %d, which is %v", s.Descriptor.ID, s.Leader, w.state[s.Leader])
		}
	}
	return nil
}

// abandonRelocations ends relocations without progress, as a driver does after a while, and
// reports whether there was any. A leader that has to leave may have no transfer target.
func (w *changingCluster) abandonRelocations() (any bool) {
	for _, s := range w.shards {
		any = any || s.Relocation != nil
		s.Relocation = nil
	}
	return any
}

func TestDeadAndLeavingNodesAreReplaced(t *testing.T) {
	cputest.Long(t)
	for seed := range uint64(600) {
		replaceAll(t, seed, newChangingCluster(t, seed))
	}
}

// As TestDeadAndLeavingNodesAreReplaced, with nodes of different sizes and localities, and with
// splits.
func TestDeadAndLeavingNodesOfDifferentKindsAreReplaced(t *testing.T) {
	cputest.Long(t)
	splits := 0
	for seed := range uint64(300) {
		w := newChangingCluster(t, seed)
		w.diversify()
		before := len(w.shards)
		replaceAll(t, seed, w)
		splits += len(w.shards) - before
		p := NewPlan(w.view(), Limits{})
		for _, s := range w.shards {
			if d := &s.Descriptor; p.isMovable(s) && p.canImproveDiversity(d) && p.ScatterRefusal(s) == "" {
				if _, target := p.bestMove(s, 0); target != nil {
					t.Fatalf("seed %d: shard %d could be more diverse: %+v at %v, %v", seed, d.ID, d.Replicas, w.localities, w.state)
				}
			}
		}
		if _, source, target := (&rebalancer{plan: p, decided: map[shard.ID]bool{}, exhausted: map[[2]int]bool{}}).nextMove(w.shards[1:]); target != nil {
			t.Fatalf("seed %d: a replica could move from node %d to node %d", seed, source.id, target.id)
		}
	}
	if splits == 0 {
		t.Fatal("nothing was ever split")
	}
}

// replaceAll disturbs the cluster for some rounds, and checks that it settles afterwards.
func replaceAll(t *testing.T, seed uint64, w *changingCluster) {
	t.Helper()
	for range 20 + w.r.IntN(80) {
		w.disturb()
		w.round(true)
	}
	for _, s := range w.shards {
		if s.InFlight != nil {
			w.finish(s, false)
		}
		s.SpareLearners = true
	}
	clear(w.dead)
	steps := 0
	for range 60*len(w.shards) + 60 {
		if steps = w.round(false); steps > 0 {
			continue
		}
		if !w.abandonRelocations() {
			break
		}
	}
	if steps != 0 {
		t.Fatalf("seed %d: still deciding for %d shards on %d nodes", seed, len(w.shards), w.nodes)
	}
	if err := w.checkSettled(); err != nil {
		t.Fatalf("seed %d: %v; nodes %v", seed, err, w.state)
	}
}
