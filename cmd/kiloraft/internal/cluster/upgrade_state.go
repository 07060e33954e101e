package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// upgradePhase is how far an upgrade has come.
type upgradePhase string

const (
	phaseFinalized  upgradePhase = "finalized"  // no binary supports more than the active version
	phaseMixed      upgradePhase = "mixed"      // some binaries do
	phaseUpgraded   upgradePhase = "upgraded"   // all binaries that answer do
	phaseFinalizing upgradePhase = "finalizing" // the minimum is above the active version
)

// upgradeState is what the reports of the nodes say about an upgrade. It is derived here, and not by a node,
// because the node that is asked may be one that knows no cluster versions.
type upgradeState struct {
	phase upgradePhase
	// cluster has the highest versions that any node reports.
	cluster clusterversion.State

	old      []uint64 // nodes whose binaries support nothing above the active version
	silent   []uint64
	unraised []uint64 // nodes that answer, and whose stores are below the minimum
	refused  []refusedNode
}

// refusedNode is a node with which the others exchange nothing.
type refusedNode struct {
	id  uint64
	why error
}

func newUpgradeState(nodes []*kiloraftpb.NodeInfo) upgradeState {
	u := upgradeState{cluster: clusterversion.Initial}
	for _, n := range nodes {
		v, c := api.ToClusterVersions(n.GetClusterVersions()), u.cluster
		u.cluster = clusterversion.State{Newest: max(c.Newest, v.Newest), Minimum: max(c.Minimum, v.Minimum), Active: max(c.Active, v.Active)}
	}
	for _, n := range nodes {
		v := api.ToClusterVersions(n.GetClusterVersions())
		switch why := u.cluster.CheckPeer(v); {
		case !n.GetLive():
			u.silent = append(u.silent, n.GetId())
		case why != nil:
			u.refused = append(u.refused, refusedNode{n.GetId(), why})
		case v.Minimum < u.cluster.Minimum:
			u.unraised = append(u.unraised, n.GetId())
		case v.Newest <= u.cluster.Active:
			u.old = append(u.old, n.GetId())
		}
	}
	switch {
	case u.cluster.Active < u.cluster.Minimum:
		u.phase = phaseFinalizing
	case u.cluster.Active == u.cluster.Newest:
		u.phase = phaseFinalized
	case len(u.old) > 0:
		u.phase = phaseMixed
	default:
		u.phase = phaseUpgraded
	}
	return u
}

// describe returns the phase as text, and what the operator can do next.
func (u *upgradeState) describe() (what, todo string) {
	active := u.cluster.Active
	switch u.phase {
	case phaseMixed:
		return fmt.Sprintf("an upgrade is half done: the cluster is at version %d, and only some nodes support version %d; every node can still go back", active, u.cluster.Newest),
			fmt.Sprintf("restart %s with the new binary, one at a time, then run `kiloraft upgrade finalize`", nodesText(u.old))
	case phaseUpgraded:
		todo = "run `kiloraft upgrade finalize`, which ends the way back"
		if len(u.silent) > 0 {
			todo = fmt.Sprintf("start or decommission %s, then %s", nodesText(u.silent), todo)
		}
		return fmt.Sprintf("an upgrade is not finalized: the nodes run new binaries, and the cluster is still at version %d; every node can still go back", active), todo
	case phaseFinalizing:
		return u.describeFinalization()
	}
	return fmt.Sprintf("the cluster is at version %s, the newest that its nodes support", active.Describe()), ""
}

func (u *upgradeState) describeFinalization() (what, todo string) {
	what = fmt.Sprintf("an upgrade is being finalized at version %d, and no node can go back", u.cluster.Minimum)
	absent := append(output.ConvertAll(u.refused, func(n refusedNode) uint64 { return n.id }), u.silent...)
	slices.Sort(absent)
	switch {
	case len(absent) > 0:
		return what + "; it waits for " + nodesText(absent), fmt.Sprintf("start %s with the new binary, or run `kiloraft node decommission`", nodesText(absent))
	case len(u.unraised) > 0:
		return what + "; it waits for " + nodesText(u.unraised), fmt.Sprintf("if that takes more than seconds, read the log of %s", nodesText(u.unraised))
	}
	return what, ""
}

// problems returns the lines for status.
func (u *upgradeState) problems() (lines []string) {
	if u.phase != phaseFinalized {
		what, todo := u.describe()
		lines = append(lines, strings.TrimSuffix(what+"; "+todo, "; "))
	}
	return append(lines, u.refusals()...)
}

func (u *upgradeState) refusals() []string {
	return output.ConvertAll(u.refused, func(n refusedNode) string { return fmt.Sprintf("node %d is refused by the others: %v", n.id, n.why) })
}

// checkUpgrade is a check of doctor. Operators may watch new binaries for weeks before they finalize, so
// that is only a note.
func checkUpgrade(s *clusterState) (found []finding) {
	u := newUpgradeState(s.now.status.GetNodeInfos())
	for _, n := range u.refused {
		what, todo, _ := strings.Cut(n.why.Error(), "; ")
		found = append(found, finding{Severity: severityWarning, About: "node " + output.Decimal(n.id), What: "is refused by the others: " + what, Todo: todo})
	}
	if u.phase == phaseFinalized {
		return found
	}
	f := finding{Severity: severityWarning, About: "cluster"}
	if u.phase == phaseUpgraded {
		f.Severity = severityNote
	}
	f.What, f.Todo = u.describe()
	return append(found, f)
}

// nodesText returns "node 3" or "nodes 2, 3".
func nodesText(ids []uint64) string {
	list := strings.Join(output.ConvertAll(ids, output.Decimal), ", ")
	if len(ids) == 1 {
		return "node " + list
	}
	return "nodes " + list
}
