package node

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// A finalization ends the way back of an upgrade. It would be simple if nodes stood still: ask all for their
// newest version, and make the lowest one active. But a node may go back, or an old one may join, right after
// the question. It would then get entries that it cannot read. So there are two writes to the record:
//
//  1. Check. Every member must answer. The target is the lowest of their newest versions.
//  2. Write the minimum. This is the point of no return. From here on the leader of the meta shard carries
//     on, whichever node that is.
//  3. Every node raises its store, refuses older nodes, and reports that (cluster_version.go).
//  4. Write the active version, when all members have reported, and a list of the members that was read
//     afterwards has no further one.
//
// A node that has gone back in between is refused by the others, and step 4 waits until it is upgraded again
// or decommissioned.
//
// The members are the nodes that have a record or a replica in the directory, and are not removed.

// Finalization is the outcome of Finalize.
type Finalization struct {
	// Before is the active version. Target is the one that becomes active; it equals Before if there is
	// nothing to finalize.
	Before, Target clusterversion.Version
	// UnderWay: an earlier call has begun the finalization, and this one has checked nothing.
	UnderWay bool
}

// FinalizeOptions are the options of Finalize.
type FinalizeOptions struct {
	DryRun bool // only check
	// AnswerTimeout is the time after which a member counts as silent; 0 or above 2 s: 2 s.
	AnswerTimeout time.Duration
}

// Finalize begins the finalization of an upgrade, and calls done when it cannot be undone any more.
// It returns a NotReadyError, and changes nothing, if a member does not answer or has
// not been upgraded.
func (n *Node) Finalize(o FinalizeOptions, done func(Finalization, error)) {
	fail := func(err error) { done(Finalization{}, err) }
	n.clusterVersion(func(cluster clusterversion.State, err error) {
		if err != nil {
			fail(err)
			return
		}
		if cluster.Active < cluster.Minimum {
			done(Finalization{Before: cluster.Active, Target: cluster.Minimum, UnderWay: true}, nil)
			return
		}
		n.listMembers(fail, func(members []member) {
			n.askMembers(members, min(cmp.Or(o.AnswerTimeout, reportTimeout), reportTimeout), func() {
				f := Finalization{Before: cluster.Active}
				if f.Target, err = finalizationTarget(cluster.Minimum, members); err != nil || o.DryRun || f.Target == f.Before {
					done(f, err)
					return
				}
				next := catalog.VersionRecord{Minimum: f.Target}
				n.maintenance.catalog.RaiseClusterVersion(next, func(_ catalog.VersionRecord, err error) {
					if err != nil {
						err = fmt.Errorf("%w: %w", err, shard.ErrUndetermined)
					}
					done(f, err)
				})
			})
		})
	})
}

// member is a member of the cluster, with its answer.
type member struct {
	id       shard.NodeID
	address  string
	answered bool
	binary   string // its version, as text
	versions clusterversion.State
}

// finalizationTarget returns the version that a cluster with the given minimum can be finalized at. That
// is the minimum itself if no member supports more.
func finalizationTarget(minimum clusterversion.Version, members []member) (clusterversion.Version, error) {
	var silent, old []string
	var supported []clusterversion.Version // above the minimum
	for _, m := range members {
		switch {
		case !m.answered:
			silent = append(silent, fmt.Sprintf("node %d (%s) is unreachable", m.id, m.address))
		case m.versions.Newest <= minimum:
			old = append(old, fmt.Sprintf("node %d (%s) runs Kiloraft %s, which supports cluster versions up to %d", m.id, m.address, m.binary, m.versions.Newest))
		default:
			supported = append(supported, m.versions.Newest)
		}
	}
	if len(supported) == 0 {
		return minimum, nil
	}
	target := slices.Min(supported)
	var reasons []string
	if len(old) > 0 {
		reasons = append(reasons, fmt.Sprintf("%s: restart each with a binary that supports version %s", strings.Join(old, ", "), target.Describe()))
	}
	if len(silent) > 0 {
		reasons = append(reasons, strings.Join(silent, ", ")+": start each with the new binary, or remove it with `kiloraft node decommission`")
	}
	if len(reasons) > 0 {
		return 0, &shard.NotReadyError{Reason: "the upgrade cannot be finalized, and nothing was changed: " + strings.Join(reasons, "; ")}
	}
	return target, nil
}

// activation is what the leader of the meta shard knows of a finalization that is under way.
type activation struct {
	target clusterversion.Version
	raised []shard.NodeID // have reported the target as their minimum, which never falls
}

// activate is step 4. It does nothing unless the record waits for it and this node leads the meta shard.
// Two nodes that both think they lead do no harm. next runs at the end, whatever the outcome.
func (n *Node) activate(record *catalog.VersionRecord, next func()) {
	meta, here := n.store.Replica(shard.MetaID)
	if record.Active == record.Minimum || !here || !meta.Leadership().Leading {
		next()
		return
	}
	a := &n.versions.activation
	if a.target != record.Minimum {
		*a = activation{target: record.Minimum}
	}
	fail := func(err error) {
		n.log.Warn("cannot finalize the upgrade yet; retrying", "err", err)
		next()
	}
	n.listMembers(fail, func(members []member) {
		members = slices.DeleteFunc(members, func(m member) bool { return slices.Contains(a.raised, m.id) })
		if len(members) == 0 {
			n.writeActive(fail)
			return
		}
		n.askMembers(members, reportTimeout, func() {
			before := len(a.raised)
			for _, m := range members {
				if m.answered && m.versions.Minimum >= a.target {
					a.raised = append(a.raised, m.id)
				}
			}
			if len(a.raised)-before < len(members) {
				next()
				return
			}
			n.activate(record, next) // with a new list
		})
	})
}

// writeActive ends the activation, and begins the next round of followVersion at once.
func (n *Node) writeActive(fail func(error)) {
	a := &n.versions.activation
	n.maintenance.catalog.RaiseClusterVersion(catalog.VersionRecord{Minimum: a.target, Active: a.target, Raised: a.raised}, func(_ catalog.VersionRecord, err error) {
		if err != nil {
			fail(err)
			return
		}
		n.log.Info("finalized the upgrade", "version", a.target)
		n.followVersion()
	})
}

// listMembers lists the members in order of ID. It calls done or fail, on the node's queue.
func (n *Node) listMembers(fail func(error), done func([]member)) {
	n.maintenance.catalog.ListDirectory(func(rows []catalog.DirectoryRow, err error) {
		if err != nil {
			fail(err)
			return
		}
		n.maintenance.catalog.ListNodes(func(records []router.NodeRecord, err error) {
			if err != nil {
				fail(err)
				return
			}
			done(membersOf(records, rows, n.addresses.Lookup))
		})
	})
}

func membersOf(records []router.NodeRecord, rows []catalog.DirectoryRow, lookUp func(shard.NodeID) string) []member {
	addresses := make(map[shard.NodeID]string)
	for i := range rows {
		for _, r := range rows[i].Descriptor.Replicas {
			addresses[r.Node] = lookUp(r.Node)
		}
	}
	for i := range records {
		if r := &records[i]; r.State == shard.Removed {
			delete(addresses, r.ID)
		} else {
			addresses[r.ID] = r.Address
		}
	}
	var members []member
	for _, id := range slices.Sorted(maps.Keys(addresses)) {
		members = append(members, member{id: id, address: addresses[id]})
	}
	return members
}

// askMembers asks all members at once for their versions, and records the answers in members. Then done
// runs on the node's queue.
func (n *Node) askMembers(members []member, timeout time.Duration, done func()) {
	nodes := make(map[shard.NodeID]string)
	for _, m := range members {
		nodes[m.id] = m.address
	}
	record := func(id shard.NodeID, r *pb.NodeReportResponse, err error) {
		m := &members[slices.IndexFunc(members, func(m member) bool { return m.id == id })]
		m.answered = err == nil
		if m.answered {
			m.binary, m.versions = r.Node.Version, api.ToClusterVersions(r.Node.ClusterVersions)
		}
	}
	n.askForReports(nodes, ReportQuery{LeadingOnly: true}, within(timeout), record, func() { n.queue.Submit(done) })
}
