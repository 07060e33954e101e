package placement

import (
	"fmt"
	"strings"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// Kind is what a step does. Smaller kinds go first, so what is half done is finished before
// something new begins.
type Kind int

const (
	LeaveJoint Kind = iota
	// JointChange promotes learners and demotes voters, in one joint change.
	JointChange
	RemoveLearner
	AddLearner
	Split
	TransferLeader
	// Merge makes the shard absorb its right neighbour.
	Merge
)

// Step is one change of one shard.
type Step struct {
	Kind   Kind
	Shard  shard.ID
	Epoch  shard.Epoch  // that the step was decided for
	Leader shard.NodeID // the node to send the request to

	// Node is where the learner is added or removed, or the node that gets leadership.
	Node shard.NodeID
	// Replica is the replica on Node.
	Replica shard.ReplicaID
	// Promoted are the learners that become voters, Demoted the voters that become
	// learners.
	Promoted, Demoted []shard.Replica

	// SplitKeys are the full keys at which children begin, in order. SplitReason is one of the
	// reasons in split.go.
	SplitKeys   [][]byte
	SplitReason string

	// Right is the shard that a Merge absorbs. EvenIfKept allows that if an operator chose its start key.
	Right      shard.Descriptor
	EvenIfKept bool

	// ChildRelocation is the automatic relocation of the child of a split; or nil.
	ChildRelocation *Relocation
	// Relocation is the automatic relocation that begins with this step, an AddLearner; or nil.
	Relocation *Relocation
	// countedByRelocation: the plan counts the step's effect on nodes with the shard's relocation.
	countedByRelocation bool
	// replicaCost and leaderCost are those of the shard, members the nodes of a shard that is
	// split.
	replicaCost, leaderCost int64
	members                 []shard.NodeID
}

// step returns a step for the shard as it is, without what the kind calls for.
func (s *Shard) step(kind Kind) Step {
	d := &s.Descriptor
	return Step{Kind: kind, Shard: d.ID, Epoch: d.Epoch, Leader: s.Leader, replicaCost: s.replicaCost(), leaderCost: s.leaderCost()}
}

// Membership returns the step as a change of the shard's membership. It panics for Split,
// TransferLeader and Merge, which do not change it.
func (st *Step) Membership() shard.MembershipChange {
	m := shard.MembershipChange{Shard: st.Shard, Epoch: st.Epoch}
	switch st.Kind {
	case LeaveJoint:
		m.Changes = []shard.Change{{Kind: shard.LeaveJoint}}
	case AddLearner:
		m.Changes = []shard.Change{{Kind: shard.AddLearner, Replica: st.Replica, Node: st.Node}}
	case RemoveLearner:
		m.Changes = []shard.Change{{Kind: shard.RemoveLearner, Replica: st.Replica}}
	case JointChange:
		for _, r := range st.Promoted {
			m.Changes = append(m.Changes, shard.Change{Kind: shard.Promote, Replica: r.ID})
		}
		for _, r := range st.Demoted {
			m.Changes = append(m.Changes, shard.Change{Kind: shard.Demote, Replica: r.ID})
		}
	default:
		panic(fmt.Sprintf("placement: %v is not a membership change", st))
	}
	return m
}

// LogText is String without the key of a split.
func (st *Step) LogText() string {
	if st.Kind == Split {
		return "split"
	}
	return st.String()
}

func (st *Step) String() string {
	return fmt.Sprintf("shard %d epoch %v on node %d: %s", st.Shard, st.Epoch, st.Leader, st.Describe())
}

// Describe returns what the step does, without naming the shard.
func (st *Step) Describe() string {
	switch st.Kind {
	case LeaveJoint:
		return "leave the joint configuration"
	case JointChange:
		var parts []string
		if len(st.Promoted) > 0 {
			parts = append(parts, "promote "+replicasText(st.Promoted))
		}
		if len(st.Demoted) > 0 {
			parts = append(parts, "demote "+replicasText(st.Demoted))
		}
		return strings.Join(parts, "; ")
	case RemoveLearner:
		return fmt.Sprintf("remove learner %d from node %d", st.Replica, st.Node)
	case AddLearner:
		text := fmt.Sprintf("add learner %d on node %d", st.Replica, st.Node)
		if st.Relocation != nil {
			text += fmt.Sprintf(" to replace the replica on node %d", st.Relocation.Source)
		}
		return text
	case Split:
		if st.SplitReason == SplitInitially {
			return fmt.Sprintf(`split at %s from %s on, towards the initial number of shards`,
				words.PlainPlural(len(st.SplitKeys), "key"), shard.QuoteKey(st.SplitKeys[0]))
		}
		text := fmt.Sprintf(`split at %s because of its %s`, shard.QuoteKey(st.SplitKeys[0]), st.SplitReason)
		if st.ChildRelocation != nil {
			text += fmt.Sprintf("; node %d gets the new shard's leader", st.ChildRelocation.Leader)
		}
		return text
	case TransferLeader:
		return fmt.Sprintf("transfer leadership to replica %d on node %d", st.Replica, st.Node)
	case Merge:
		return fmt.Sprintf("absorb shard %d", st.Right.ID)
	}
	return fmt.Sprintf("step of kind %d", int(st.Kind))
}

// replicasText returns text like "replica 4 on node 5, replica 6 on node 7".
func replicasText(replicas []shard.Replica) string {
	var parts []string
	for _, r := range replicas {
		parts = append(parts, fmt.Sprintf("replica %d on node %d", r.ID, r.Node))
	}
	return strings.Join(parts, ", ")
}
