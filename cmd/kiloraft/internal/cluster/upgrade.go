package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/describe/upgrade"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// upgradeRecord is the JSON output of upgrade status.
type upgradeRecord struct {
	Phase   upgrade.Phase          `json:"phase"`
	Minimum clusterversion.Version `json:"minimum"`
	Active  clusterversion.Version `json:"active"`
	Summary string                 `json:"summary"`
	Todo    string                 `json:"todo"` // empty: nothing
	Nodes   []nodeVersionsRecord   `json:"nodes"`
}

// nodeVersionsRecord has the versions of a node. They are empty or 0 if it is not live.
type nodeVersionsRecord struct {
	ID      uint64                 `json:"id"`
	Address string                 `json:"address"`
	Live    bool                   `json:"live"`
	Version string                 `json:"version"` // of its binary
	Newest  clusterversion.Version `json:"newest"`
	Minimum clusterversion.Version `json:"minimum"`
	Active  clusterversion.Version `json:"active"`
}

func newNodeVersionsRecord(n *kiloraftpb.NodeInfo) nodeVersionsRecord {
	r := nodeVersionsRecord{ID: n.GetId(), Address: n.GetAddress(), Live: n.GetLive(), Version: n.GetVersion()}
	if r.Live {
		v := api.ToClusterVersions(n.GetClusterVersions())
		r.Newest, r.Minimum, r.Active = v.Newest, v.Minimum, v.Active
	}
	return r
}

func (r nodeVersionsRecord) row() []string {
	if !r.Live {
		return []string{output.Decimal(r.ID), r.Address, output.YesNo(false), "–", "–", "–", "–"}
	}
	return []string{output.Decimal(r.ID), r.Address, output.YesNo(true), describe.Truncate(r.Version, 40), fmt.Sprint(r.Newest), fmt.Sprint(r.Minimum), fmt.Sprint(r.Active)}
}

func upgradeStatusCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the cluster version and the binary that each node runs",
		Long: "Show the progress of an upgrade and the next step to take. The output lists three cluster versions " +
			"for each node. NEWEST is the newest version that the node's binary supports. MINIMUM is the version " +
			"that a binary must support to open the node's store. ACTIVE is the version whose formats the node " +
			"writes.",
		Example: `  kiloraft upgrade status
  kiloraft upgrade status -o json`,
		Args: cli.NoArguments,
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			list, err := c.ListNodes(ctx)
			if err != nil {
				return err
			}
			u := upgrade.Of(list.GetNodes())
			r := upgradeRecord{Phase: u.Phase, Minimum: u.Cluster.Minimum, Active: u.Cluster.Active, Nodes: output.ConvertAll(list.GetNodes(), newNodeVersionsRecord)}
			r.Summary, r.Todo = u.Describe()
			return cc.Print(r, func(w io.Writer) error {
				lines := append([]string{r.Summary}, u.Refusals()...)
				if r.Todo != "" {
					lines = append(lines, "to do: "+r.Todo)
				}
				_, err := io.WriteString(w, output.Fold(strings.Join(lines, "\n")+"\n\n", output.TerminalWidth(w), 2))
				return errors.Join(err, output.WriteTable(w, []string{"NODE", "ADDRESS", "LIVE", "BINARY", "NEWEST", "MINIMUM", "ACTIVE"}, output.ConvertAll(r.Nodes, nodeVersionsRecord.row)))
			})
		}),
	}
}

// finalizeRecord is the JSON output of upgrade finalize.
type finalizeRecord struct {
	DryRun bool                   `json:"dry_run"`
	From   clusterversion.Version `json:"from"`
	To     clusterversion.Version `json:"to"` // equal to From: there was nothing to finalize
	// UnderWay: an earlier command had begun the finalization.
	UnderWay bool `json:"under_way"`
}

func upgradeFinalizeCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "finalize",
		Short: "Activate the newest cluster version that all nodes support",
		Long: "Activate the newest cluster version that all nodes support. Finalization cannot be undone: older " +
			"binaries can no longer open the stores, and the cluster rejects nodes that run them. Clients from " +
			"Kiloraft 0.14.0 and later continue to work.\n\n" +
			"Every node must be reachable and running the new binary. Otherwise, the command makes no changes and " +
			"exits with code 1. The command waits until all nodes use the new version. If you press Ctrl-C, " +
			"finalization continues in the background, and you can safely run the command again.",
		Example: `  kiloraft upgrade finalize --dry-run
  kiloraft upgrade finalize`,
		Args: cli.NoArguments,
	}
	dryRun := cmd.Flags().Bool("dry-run", false,
		"check the nodes and show what would change, without finalizing the upgrade")
	cli.GiveVariables(cmd, "dry-run")
	cmd.RunE = cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.FinalizeUpgrade, &kiloraftpb.FinalizeUpgradeRequest{DryRun: *dryRun})
		if err != nil {
			return err
		}
		r := finalizeRecord{DryRun: *dryRun, From: api.ToClusterVersion(response.GetBefore()), To: api.ToClusterVersion(response.GetTarget()), UnderWay: response.GetUnderWay()}
		switch {
		case r.From == r.To:
			return cc.PrintLine(r, "there is nothing to finalize: the cluster is at version %s, the newest that its nodes support", r.To.Describe())
		case r.DryRun && r.UnderWay:
			return cc.PrintLine(r, "the finalization at cluster version %s has already started, and you can no longer roll back; run `kiloraft upgrade status` to see what it is waiting for", r.To.Describe())
		case r.DryRun:
			return cc.PrintLine(r, "would finalize the upgrade from cluster version %s to %s; after that you cannot roll back", r.From.Describe(), r.To.Describe())
		}
		if err := waitUntilActive(ctx, cc, c, r.To); err != nil {
			return err
		}
		return cc.PrintLine(r, "finalized the upgrade: the cluster is at version %s", r.To.Describe())
	})
	return cmd
}

// waitUntilActive returns when target is active on all nodes that answer and are not refused.
func waitUntilActive(ctx context.Context, cc *cli.Context, c *connection.Conn, target clusterversion.Version) error {
	progress := cc.NewProgress()
	progress.Delay()
	defer progress.Clear()
	waiting := "the nodes have not reported it yet"
	for {
		asked := time.Now()
		if list, err := c.ListNodes(ctx); err == nil {
			u := upgrade.Of(list.GetNodes())
			if u.Cluster.Active >= target && !slices.ContainsFunc(list.GetNodes(), func(n *kiloraftpb.NodeInfo) bool {
				v := api.ToClusterVersions(n.GetClusterVersions())
				return n.GetLive() && v.Minimum >= target && v.Active < target
			}) {
				return nil
			}
			if u.Phase == upgrade.Finalizing {
				waiting = u.Problems()[0]
			}
		} else if ctx.Err() == nil {
			waiting = cc.ErrorText(err)
		}
		progress.Show(output.ProgressUpdate{Text: waiting})
		select {
		case <-time.After(c.PollPause(time.Since(asked))):
		case <-ctx.Done():
			return fmt.Errorf("%w: the finalization is still running; track it with `kiloraft upgrade status`: %s",
				ctx.Err(), waiting)
		}
	}
}
