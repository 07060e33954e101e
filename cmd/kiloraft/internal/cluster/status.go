package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe/backupstatus"
	"github.com/kiloraft/kiloraft/api/describe/upgrade"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta"
)

// statusRecord is the cluster's health as JSON.
type statusRecord struct {
	Healthy         bool     `json:"healthy"`
	Cluster         string   `json:"cluster"`
	Nodes           uint64   `json:"nodes"`
	NodesLive       uint64   `json:"nodes_live"`
	Joining         []string `json:"joining"` // addresses of --join whose nodes have not joined yet
	Shards          uint64   `json:"shards"`
	UnderReplicated uint64   `json:"under_replicated"` // shards with too few caught-up voters
	Leaderless      uint64   `json:"leaderless"`       // shards without a leader
	// ShardsWithOldParts are shards with keys that a transaction has blocked for 10 seconds or longer.
	ShardsWithOldParts uint64                 `json:"shards_with_old_parts"`
	Revision           uint64                 `json:"revision"`
	CompactedRevision  *uint64                `json:"compacted_revision"` // null if the meta shard does not answer
	Keys               uint64                 `json:"keys"`
	Bytes              uint64                 `json:"bytes"`
	ClusterVersion     clusterversion.Version `json:"cluster_version"` // the active one
	AuthEnabled        bool                   `json:"auth_enabled"`
	Problems           []string               `json:"problems"`
	NodeDetails        []nodeRecord           `json:"node_details"`
	Backup             *backupRecord          `json:"backup"`  // null if the meta shard does not answer, or the node is too old to tell
	Restore            *restoreRecord         `json:"restore"` // null if none runs
	PrefixRestores     []prefixRestoreRecord  `json:"prefix_restores"`
	Limits             []limitUseRecord       `json:"limits"` // those that are reached, then those that are near
	// ShardsWithoutRevisions have a leader, and cannot serve because it gets no revisions.
	ShardsWithoutRevisions uint64         `json:"shards_without_revisions"`
	Replicas               uint64         `json:"replicas"` // the setting placement.replicas
	MayFail                *mayFailRecord `json:"may_fail"` // null if the node is too old to tell
	Home                   []uint64       `json:"home"`     // the nodes on which leaders are to be; empty: all
	// GatheredOn is the node that leads the only shard, or those that write much, with the meta shard; 0: none.
	GatheredOn uint64 `json:"gathered_on"`
	// Standby is null if the cluster serves, or the meta shard does not answer.
	Standby *backupstatus.StandbyRecord `json:"standby"`
	// PinTolerances has the pins whose shards survive less than others, or may do so. MayFail covers them, too.
	PinTolerances []pinToleranceRecord `json:"pin_tolerances"`
}

// pinToleranceRecord is what may fail now, so that the shards of a pin keep their majorities.
type pinToleranceRecord struct {
	pinRecord
	MayFail mayFailRecord `json:"may_fail"`
}

func newPinToleranceRecord(t *kiloraftpb.PinTolerance) pinToleranceRecord {
	return pinToleranceRecord{*newPinRecord(t.GetPin()), newMayFailRecord(t.GetMayFail())}
}

func (r *pinToleranceRecord) text() string {
	if r.MayFail.Nodes == 0 {
		return fmt.Sprintf("prefix \"%s\" tolerates no further failure of its nodes", r.Prefix)
	}
	return fmt.Sprintf("prefix \"%s\" tolerates the loss of %s", r.Prefix, r.MayFail.text(false))
}

// mayFailRecord is what may fail now, so that every shard keeps its majority.
type mayFailRecord struct {
	Nodes      uint64   `json:"nodes"`      // whichever they are
	Localities []string `json:"localities"` // any one of them, in place of those nodes
}

func newMayFailRecord(t *kiloraftpb.FaultTolerance) mayFailRecord {
	return mayFailRecord{Nodes: t.GetNodes(), Localities: append([]string{}, t.GetLocalities()...)}
}

func (r *mayFailRecord) text(outage bool) string {
	nodes, localities := "any "+words.Plural(r.Nodes, "node"), "all of "+strings.Join(r.Localities, ", or of ")
	switch {
	case len(r.Localities) == 0 && r.Nodes == 0 && outage:
		return "nothing: some shards are already unavailable"
	case len(r.Localities) == 0 && r.Nodes == 0:
		return "nothing: the next node failure can cause an outage"
	case len(r.Localities) == 0:
		return nodes
	case r.Nodes == 0:
		return "only " + localities
	}
	return nodes + ", or " + localities
}

func newStatusRecord(s *kiloraftpb.StatusResponse) statusRecord {
	r := statusRecord{Healthy: s.GetHealthy(), Nodes: s.GetNodes(), NodesLive: s.GetNodesLive(), Shards: s.GetShards(),
		UnderReplicated: connection.UnderReplicated(s), Leaderless: s.GetLeaderless(), ShardsWithOldParts: s.GetShardsWithOldParts(), Revision: s.GetRevision(), CompactedRevision: s.CompactedRevision, Keys: s.GetKeys(), Bytes: s.GetBytes(),
		AuthEnabled: s.GetAuthEnabled(), Joining: append([]string{}, s.GetJoining()...), Problems: append([]string{}, s.GetProblems()...), NodeDetails: output.ConvertAll(s.GetNodeInfos(), newNodeRecord)}
	r.Backup, r.Restore = newBackupRecord(s.GetBackup()), newRestoreRecord(s.GetBackup().GetRestore())
	r.PrefixRestores = output.ConvertAll(s.GetBackup().GetPrefixRestores(), newPrefixRestoreRecord)
	r.Limits = output.ConvertAll(s.GetLimits(), newLimitUseRecord)
	r.ShardsWithoutRevisions = s.GetShardsWithoutRevisions()
	r.Home, r.GatheredOn = append([]uint64{}, s.GetHome()...), s.GetGatheredOn()
	r.Replicas = max(s.GetReplicas(), meta.ReplicationFactor)
	if t := s.GetMayFail(); t != nil {
		r.MayFail = new(newMayFailRecord(t))
	}
	r.PinTolerances = output.ConvertAll(s.GetPinTolerances(), newPinToleranceRecord)
	r.Standby = backupstatus.NewStandbyRecord(s.GetStandby())
	u := upgrade.Of(s.GetNodeInfos())
	r.ClusterVersion, r.Problems = u.Cluster.Active, append(r.Problems, u.Problems()...)
	if id, err := api.ToClusterID(s.GetClusterId()); err == nil {
		r.Cluster = id.String()
	}
	return r
}

func statusCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show a summary of cluster health",
		Long: "Show a summary of cluster health, including what is wrong, when it started, what to do about it, " +
			"and the backup's latest restorable time.\n\n" +
			"With --wait, the command blocks until all nodes in the --join list have joined, all nodes are live " +
			"and caught up, and every shard is available and fully replicated. A fully replicated shard has as " +
			"many voters as the placement.replicas setting specifies, or one per node in a smaller cluster.\n\n" +
			"The exit code is 1 if any shard is unavailable. For a more thorough check, run `kiloraft doctor`.",
		Example: `  kiloraft status
  kiloraft status --wait --timeout 1m`,
		Args: cli.NoArguments,
	}
	wait := cmd.Flags().Bool("wait", false,
		"wait until all nodes are live and all shards are available and replicated; pass --timeout to limit the "+
			"wait")
	nodes := cmd.Flags().Uint64("nodes", 0, "wait until at least `N` nodes have joined; implies --wait")
	cmd.RunE = cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
		if *wait || *nodes > 0 {
			return waitAndPrintStatus(ctx, cc, c, *nodes)
		}
		s, err := c.Status(ctx)
		if err != nil {
			return err
		}
		if err := printStatus(cc, s); err != nil {
			return err
		}
		if s.GetLeaderless()+s.GetShardsWithoutRevisions() > 0 {
			return &cli.ExitError{Code: cli.ExitFailed} // the status is the message
		}
		return nil
	})
	return cmd
}

// joinedNodes counts the nodes whose records the cluster has. A new node answers a little sooner.
func joinedNodes(s *kiloraftpb.StatusResponse) (count uint64) {
	for _, n := range s.GetNodeInfos() {
		if n.GetLive() && n.GetState() != "" {
			count++
		}
	}
	return count
}

func waitAndPrintStatus(ctx context.Context, cc *cli.Context, c *connection.Conn, nodes uint64) error {
	s, err := cc.WaitWithProgress(ctx, c, func(s *kiloraftpb.StatusResponse) bool {
		return connection.FullyReplicated(s) && joinedNodes(s) >= nodes
	})
	if s != nil && joinedNodes(s) < nodes {
		err = fmt.Errorf("%w; only %d of %d nodes (--nodes) have joined", err, joinedNodes(s), nodes)
	}
	if s != nil {
		if printErr := printStatus(cc, s); printErr != nil {
			return printErr
		}
	}
	return err
}

func printStatus(cc *cli.Context, s *kiloraftpb.StatusResponse) error {
	r := newStatusRecord(s)
	return cc.Print(r, func(w io.Writer) error {
		return errors.Join(writeHealth(cc, w, &r, s), writeNodeTable(w, r.NodeDetails))
	})
}

// writeHealth writes the cluster's health, its problems, its size and its backup.
func writeHealth(cc *cli.Context, w io.Writer, r *statusRecord, s *kiloraftpb.StatusResponse) error {
	backup, standby := s.GetBackup(), s.GetStandby()
	var b strings.Builder
	nodes := fmt.Sprintf("%d of %d nodes live", r.NodesLive, r.Nodes)
	if len(r.Joining) > 0 {
		nodes += fmt.Sprintf(", %d still joining", len(r.Joining))
	}
	switch down := r.Leaderless + r.ShardsWithoutRevisions; {
	case r.Healthy:
		fmt.Fprintf(&b, "%s   %s; all %s shards available and fully replicated\n", cc.Emphasis(w, true, "healthy"), nodes, words.Count(r.Shards))
	case down > 0:
		fmt.Fprintf(&b, "%s    %s; %s of %s shards unavailable\n", cc.Emphasis(w, false, "outage"), nodes, words.Count(down), words.Count(r.Shards))
	case backup.GetRestore() != nil || backup.GetRestoreLost():
		fmt.Fprintf(&b, "%s %s; keys are unavailable until the restore completes\n",
			cc.Emphasis(w, false, "restoring"), nodes)
	default:
		fmt.Fprintf(&b, "%s  %s; all %s shards available", cc.Emphasis(w, false, "degraded"), nodes,
			words.Count(r.Shards))
		if r.UnderReplicated > 0 {
			fmt.Fprintf(&b, ", %s under-replicated", words.Count(r.UnderReplicated))
		}
		b.WriteString("\n")
	}
	for _, p := range r.Problems {
		fmt.Fprintf(&b, "          %s\n", strings.ReplaceAll(p, "\n", "\n          "))
	}
	if r.MayFail != nil {
		fmt.Fprintf(&b, "may fail  %s\n", r.MayFail.text(r.Leaderless+r.ShardsWithoutRevisions > 0))
	}
	for i := range r.PinTolerances {
		fmt.Fprintf(&b, "pinned    %s\n", r.PinTolerances[i].text())
	}
	if len(r.Home) > 0 {
		fmt.Fprintf(&b, "home      leaders are kept on %s\n", words.IDs("node", r.Home))
	}
	if r.GatheredOn != 0 && r.Shards > 2 && len(r.Home) != 1 {
		fmt.Fprintf(&b, "leaders   node %d leads the write-heavy shards while it has spare CPU\n", r.GatheredOn)
	}
	revisions := output.Decimal(r.Revision)
	if r.CompactedRevision != nil {
		revisions += ", compacted " + output.Decimal(*r.CompactedRevision)
	}
	fmt.Fprintf(&b, "cluster   %s   revision %s   %s in %s (estimates)\n", r.Cluster, revisions, words.Size(r.Bytes), words.Plural(r.Keys, "key"))
	if standby != nil {
		fmt.Fprintf(&b, "standby   %s\n", backupstatus.StandbySummary(standby))
	}
	if backup != nil && (standby == nil || backup.Backup != nil) { // a standby refuses to begin one
		fmt.Fprintf(&b, "backup    %s\n", backupstatus.Summary(backup))
	}
	if r.AuthEnabled {
		b.WriteString("auth      on: every request must be authenticated\n\n")
	} else {
		b.WriteString("auth      off\n\n")
	}
	_, err := io.WriteString(w, output.Fold(b.String(), output.TerminalWidth(w), output.MessageIndent))
	return err
}
