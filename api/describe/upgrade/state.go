package upgrade

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/words"
)

// Phase is how far an upgrade has come.
type Phase string

const (
	Finalized  Phase = "finalized"  // no binary supports more than the active version
	Mixed      Phase = "mixed"      // some binaries do
	Upgraded   Phase = "upgraded"   // all binaries that answer do
	Finalizing Phase = "finalizing" // the minimum is above the active version
)

// State is what the reports of the nodes say about an upgrade.
type State struct {
	Phase Phase
	// Cluster has the highest versions that any node reports.
	Cluster clusterversion.State

	old      []uint64 // nodes whose binaries support nothing above the active version
	silent   []uint64
	unraised []uint64 // nodes that answer, and whose stores are below the minimum
	Refused  []RefusedNode
}

// RefusedNode is a node with which the others exchange nothing.
type RefusedNode struct {
	ID  uint64
	Why error
}

// Of returns the state that the reports of all nodes show.
func Of(nodes []*pb.NodeInfo) State {
	u := State{Cluster: clusterversion.Initial}
	for _, n := range nodes {
		v, c := api.ToClusterVersions(n.GetClusterVersions()), u.Cluster
		u.Cluster = clusterversion.State{Newest: max(c.Newest, v.Newest), Minimum: max(c.Minimum, v.Minimum), Active: max(c.Active, v.Active)}
	}
	for _, n := range nodes {
		v := api.ToClusterVersions(n.GetClusterVersions())
		switch why := u.Cluster.CheckPeer(v); {
		case !n.GetLive():
			u.silent = append(u.silent, n.GetId())
		case why != nil:
			u.Refused = append(u.Refused, RefusedNode{n.GetId(), why})
		case v.Minimum < u.Cluster.Minimum:
			u.unraised = append(u.unraised, n.GetId())
		case v.Newest <= u.Cluster.Active:
			u.old = append(u.old, n.GetId())
		}
	}
	switch {
	case u.Cluster.Active < u.Cluster.Minimum:
		u.Phase = Finalizing
	case u.Cluster.Active == u.Cluster.Newest:
		u.Phase = Finalized
	case len(u.old) > 0:
		u.Phase = Mixed
	default:
		u.Phase = Upgraded
	}
	return u
}

// Describe returns the phase as text, and what the operator can do next.
func (u *State) Describe() (what, todo string) {
	active := u.Cluster.Active
	switch u.Phase {
	case Mixed:
		return fmt.Sprintf("an upgrade is in progress: the cluster is at version %d, and only some nodes support version %d; you can still roll back", active, u.Cluster.Newest),
			fmt.Sprintf("restart %s with the new binary, one at a time, then run `kiloraft upgrade finalize`", words.IDs("node", u.old))
	case Upgraded:
		todo = "to complete the upgrade, run `kiloraft upgrade finalize`; after that you cannot roll back"
		if len(u.silent) > 0 {
			todo = fmt.Sprintf("start or decommission %s, then %s", words.IDs("node", u.silent), todo)
		}
		return fmt.Sprintf("an upgrade is not finalized: the nodes are running new binaries, but the cluster is still at version %d; you can still roll back", active), todo
	case Finalizing:
		return u.describeFinalization()
	}
	return fmt.Sprintf("the cluster is at version %s, the newest that its nodes support", active.Describe()), ""
}

func (u *State) describeFinalization() (what, todo string) {
	what = fmt.Sprintf("an upgrade is being finalized at version %d, and can no longer be rolled back",
		u.Cluster.Minimum)
	absent := slices.Clone(u.silent)
	for _, n := range u.Refused {
		absent = append(absent, n.ID)
	}
	slices.Sort(absent)
	switch {
	case len(absent) > 0:
		return what + "; it is waiting for " + words.IDs("node", absent), fmt.Sprintf("start %s with the new binary, or run `kiloraft node decommission …`", words.IDs("node", absent))
	case len(u.unraised) > 0:
		return what + "; it is waiting for " + words.IDs("node", u.unraised), fmt.Sprintf("if this takes more than a few seconds, check the log of %s", words.IDs("node", u.unraised))
	}
	return what, ""
}

// Problems returns the lines for status.
func (u *State) Problems() (lines []string) {
	if u.Phase != Finalized {
		what, todo := u.Describe()
		lines = append(lines, strings.TrimSuffix(what+"; "+todo, "; "))
	}
	return append(lines, u.Refusals()...)
}

// Refusals returns a line for each refused node.
func (u *State) Refusals() (lines []string) {
	for _, n := range u.Refused {
		lines = append(lines, fmt.Sprintf("node %d is rejected by the other nodes: %v", n.ID, n.Why))
	}
	return lines
}

// RequireOldest returns an error unless clusterversion.Oldest is active in a cluster. subject names what needs it.
// Backups, restores, imports and standbys ask when they begin: nodes of Kiloraft 0.14.0 may run at any version.
func RequireOldest(subject string, cluster clusterversion.State) error {
	if err := cluster.Require(clusterversion.Oldest); err != nil {
		return fmt.Errorf("%s %w", subject, err)
	}
	return nil
}
