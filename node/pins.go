package node

import (
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// pinsBind reports whether pins by locality bind. Until the upgrade is finalized, an older node may lead a shard or run
// placement, and would ignore that.
func (n *Node) pinsBind() bool { return n.gate().IsActive(clusterversion.V16) }

// readBindingPins reads the pins linearizably. While they do not bind, done gets none.
func (n *Node) readBindingPins(done func(*pins.Set, error)) {
	if !n.pinsBind() {
		done(nil, nil)
		return
	}
	n.maintenance.catalog.ReadPins(done)
}

// checkPins enforces the invariant of placement/pin_binding.go. It passes an error to done if m adds a replica that a
// pin excludes, or if that cannot be ruled out.
//
// The caller may be a placement driver that was replaced, or that has yet to see a new pin or the restart of a node.
// So the leader trusts no copy: it reads the pins from the meta shard, and asks the target node where it is. Only the
// additions that have passed this read before a pin was stored can follow it, and placement removes their learners.
func (n *Node) checkPins(r *replica.Replica, m *shard.MembershipChange, done func(error)) {
	if m.Shard == shard.MetaID || len(m.Changes) != 1 || m.Changes[0].Kind != shard.AddLearner {
		done(nil) // no shard accepts a learner together with another change
		return
	}
	n.readBindingPins(func(set *pins.Set, err error) {
		if err != nil {
			done(&shard.NotReadyError{Shard: m.Shard, Reason: err.Error()})
			return
		}
		if set == nil {
			done(nil)
			return
		}
		// The change applies only at its epoch, so this is the span that the new replica would have.
		state, _ := r.State()
		if _, err := m.Apply(&state.Descriptor); err != nil || !placement.IsBound(set, state.Descriptor.Span) {
			done(err)
			return
		}
		n.checkLocality(set, &state.Descriptor, m.Changes[0].Node, done)
	})
}

// checkLocality is checkPins for a shard that a pin binds.
func (n *Node) checkLocality(set *pins.Set, d *shard.Descriptor, target shard.NodeID, done func(error)) {
	query := ReportQuery{Replicas: true, Shards: []shard.ID{d.ID}, LeadingOnly: true} // as cheap as a poll
	why := fmt.Sprintf("it is pinned to a locality, and node %d is unreachable", target)
	judge := func(_ shard.NodeID, r *pb.NodeReportResponse, err error) {
		if err != nil {
			return
		}
		why = ""
		locality := shard.Locality(r.GetNode().GetLocality())
		if pin := placement.BindingPin(set, d.Span, target, locality); pin != nil {
			why = placement.ExclusionText(pin, target, locality)
		}
	}
	nodes := map[shard.NodeID]string{target: n.addresses.Lookup(target)}
	n.askForReports(nodes, query, within(reportTimeout), judge, func() {
		if why != "" {
			done(&shard.NotReadyError{Shard: d.ID, Reason: why})
			return
		}
		done(nil)
	})
}

// renewPins renews the copy of the pins that the gauges use. These need it only where nodes have localities.
func (n *Node) renewPins() {
	if n.cfg.Locality == "" || !n.pinsBind() {
		return
	}
	n.maintenance.polls.ReadPins(func(set *pins.Set, err error) {
		if err == nil {
			n.maintenance.pins.Store(set)
		}
	})
}

// unmetPins returns the number of pins that are not met, if this node runs placement.
func (n *Node) unmetPins() (count int) {
	if summary := n.driver.Summary(); summary != nil {
		for _, pin := range summary.Pins {
			count += min(pin.Unmet, 1)
		}
	}
	return count
}
