package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// nodeRecord is a node as JSON.
type nodeRecord struct {
	ID            uint64  `json:"id"`
	Address       string  `json:"address"`
	HTTPAddress   string  `json:"http_address"`
	Live          bool    `json:"live"`
	Shards        uint64  `json:"shards"` // replicas that it has
	Leaders       uint64  `json:"leaders"`
	Bytes         uint64  `json:"bytes"`
	LogBytes      uint64  `json:"log_bytes"`
	Incarnation   uint64  `json:"incarnation"` // number of its starts
	UptimeSeconds float64 `json:"uptime_seconds"`
	Version       string  `json:"version"`
	State         string  `json:"state"`          // serving, draining or decommissioning; empty: unknown
	SilentSeconds uint64  `json:"silent_seconds"` // time since its last answer to placement
	Dead          bool    `json:"dead"`           // its replicas are replaced on other nodes

	EtcdURLs []string `json:"etcd_urls"` // of its port for etcd's clients
	Locality string   `json:"locality"`  // empty: none, or unknown
	Name     string   `json:"name"`      // of a member of `kiloraft etcd`; else empty
	StoreKey string   `json:"store_key"` // the fingerprint of its store's key; empty: not encrypted, or unknown
}

func newNodeRecord(n *kiloraftpb.NodeInfo) nodeRecord {
	return nodeRecord{ID: n.GetId(), Address: n.GetAddress(), HTTPAddress: n.GetHttpAddress(), Live: n.GetLive(),
		Shards: n.GetShards(), Leaders: n.GetLeaders(), Bytes: n.GetBytes(), LogBytes: n.GetLogBytes(), Incarnation: n.GetIncarnation(),
		UptimeSeconds: n.GetUptimeSeconds(), Version: n.GetVersion(), State: n.GetState(), SilentSeconds: n.GetSilentSeconds(), Dead: n.GetDead(),
		EtcdURLs: append([]string{}, n.GetEtcdUrls()...), Locality: n.GetLocality(), Name: n.GetName(),
		StoreKey: n.GetStoreKey()}
}

// stateText returns the node's state, and how long it has not answered if it does not.
func (n *nodeRecord) stateText() string {
	text := n.State
	switch {
	case n.Live:
	case n.Dead:
		text = "dead for " + words.Elapsed(float64(n.SilentSeconds))
	case n.SilentSeconds > 0:
		text = "unreachable for " + words.Elapsed(float64(n.SilentSeconds))
	case n.State == "serving":
		text = "unreachable"
	}
	if !n.Live && (n.State == "draining" || n.State == "decommissioning") {
		text = n.State + ", " + text
	}
	return cmp.Or(text, "–")
}

// writeNodeTable writes nodes in columns. Only a node itself knows its figures: for one that
// does not answer they are left out.
func writeNodeTable(w io.Writer, nodes []nodeRecord) error {
	head := []string{"NODE", "ADDRESS", "LIVE", "STATE", "SHARDS", "LEADERS", "DATA", "RAFT LOG", "UPTIME", "VERSION"}
	hasLocalities := slices.ContainsFunc(nodes, func(n nodeRecord) bool { return n.Locality != "" })
	if hasLocalities {
		head = append(head, "LOCALITY")
	}
	hasNames := slices.ContainsFunc(nodes, func(n nodeRecord) bool { return n.Name != "" })
	if hasNames {
		head = append(head, "NAME")
	}
	hasKeys := slices.ContainsFunc(nodes, func(n nodeRecord) bool { return n.StoreKey != "" })
	if hasKeys {
		head = append(head, "STORE KEY")
	}
	var rows [][]string
	for _, n := range nodes {
		row := []string{output.Decimal(n.ID), n.Address, output.YesNo(n.Live), n.stateText()}
		if n.Live {
			row = append(row, words.Count(n.Shards), words.Count(n.Leaders), words.Size(n.Bytes), words.Size(n.LogBytes),
				words.Elapsed(n.UptimeSeconds), describe.Truncate(n.Version, 20))
		} else {
			row = append(row, "–", "–", "–", "–", "–", "–")
		}
		if hasLocalities {
			row = append(row, cmp.Or(n.Locality, "–"))
		}
		if hasNames {
			row = append(row, cmp.Or(describe.MemberName(n.Name), "–"))
		}
		if hasKeys && n.Live {
			row = append(row, cmp.Or(n.StoreKey, "plain"))
		} else if hasKeys {
			row = append(row, "–")
		}
		rows = append(rows, row)
	}
	return output.WriteTable(w, head, rows)
}

// writeEtcdURLs writes the URLs of the ports for etcd's clients, if there are any. They are too long for a column of the table of nodes.
func writeEtcdURLs(w io.Writer, nodes []nodeRecord) error {
	if !slices.ContainsFunc(nodes, func(n nodeRecord) bool { return len(n.EtcdURLs) > 0 }) {
		return nil
	}
	var rows [][]string
	for _, n := range nodes {
		rows = append(rows, []string{output.Decimal(n.ID), cmp.Or(strings.Join(n.EtcdURLs, ","), "–")})
	}
	_, err := fmt.Fprintln(w)
	return errors.Join(err, output.WriteTable(w, []string{"NODE", "URLS FOR ETCD'S CLIENTS"}, rows))
}

func nodeListCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List the nodes in the cluster",
		Example: `  kiloraft node list
  kiloraft node list -o json`,
		Args: cli.NoArguments,
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			response, err := c.ListNodes(ctx)
			if err != nil {
				return err
			}
			records := output.ConvertAll(response.GetNodes(), newNodeRecord)
			return cc.Print(records, func(w io.Writer) error { return errors.Join(writeNodeTable(w, records), writeEtcdURLs(w, records)) })
		}),
	}
}

func nodeShowCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "show ID",
		Short: "Show the details of a node",
		Example: `  kiloraft node show 2
  kiloraft node show 2 -o json`,
		Args: cli.ArgumentNames(1, "ID"),
		RunE: cc.RunOnCluster(withID("a node", "node list", func(ctx context.Context, c *connection.Conn, id uint64) error {
			response, err := c.ListNodes(ctx)
			if err != nil {
				return err
			}
			for _, n := range response.GetNodes() {
				if n.GetId() == id {
					record := newNodeRecord(n)
					return cc.Print(record, func(w io.Writer) error { return writeNode(w, &record, n) })
				}
			}
			return fmt.Errorf("there is no node %d; see `kiloraft node list`", id)
		})),
	}
}

// writeNode writes a node with the details that a table has no space for.
func writeNode(w io.Writer, r *nodeRecord, n *kiloraftpb.NodeInfo) error {
	disk := "size unknown"
	if n.GetCapacityBytes() > 0 {
		disk = fmt.Sprintf("%s free of %s", words.Size(n.GetAvailableBytes()), words.Size(n.GetCapacityBytes()))
	}
	err := writeNodeTable(w, []nodeRecord{*r})
	for _, detail := range []struct{ name, text string }{
		{"http", r.HTTPAddress}, {"etcd", strings.Join(r.EtcdURLs, ",")}, {"locality", n.GetLocality()}, {"outlook", n.GetOutlook()}, {"starts", words.Count(r.Incarnation)},
		{"disk", disk},
	} {
		if detail.text != "" && (n.GetLive() || detail.name != "disk" && detail.name != "starts") {
			_, lineErr := fmt.Fprintf(w, "%-9s %s\n", detail.name, detail.text)
			err = errors.Join(err, lineErr)
		}
	}
	return err
}

func nodeDrainCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain ID",
		Short: "Move all leaders off a node before stopping it",
		Long: "Move all leaders off a node so that you can stop it without causing requests to fail. The node " +
			"keeps its existing replicas, but receives no leaders or new replicas until you restart it or run this " +
			"command with --undo. Draining fails if a shard would lose quorum without the node, for example " +
			"because another node is down or drained." + waitHelp,
		Example: `  kiloraft node drain 3
  kiloraft node drain 3 --undo`,
		Args: cli.ArgumentNames(1, "ID"),
	}
	undo := cmd.Flags().Bool("undo", false, "cancel the drain so that the node can receive leaders and replicas again")
	dryRun := cli.AddDryRunFlag(cmd)
	cmd.RunE = cc.WaitOnCluster(withID("a node", "node list", func(ctx context.Context, c *connection.Conn, id uint64) error {
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.DrainNode, &kiloraftpb.DrainNodeRequest{Node: id, Undo: *undo, DryRun: *dryRun})
		switch {
		case err != nil:
			return err
		case *undo && !*dryRun:
			return printOperation(cc, response.GetOperation(), fmt.Sprintf("node %d is no longer drained; leaders return to it gradually", id))
		}
		if *dryRun {
			return printForecast(cc, response.GetForecast())
		}
		op, err := awaitOperation(ctx, cc, c, response.GetOperation())
		if err != nil {
			return err
		}
		// Another node may have failed in the meantime.
		if _, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.DrainNode, &kiloraftpb.DrainNodeRequest{Node: id, DryRun: true}); err != nil {
			return unsafeToStopError(id, err)
		}
		return printOperation(cc, op, fmt.Sprintf("node %d is drained: it leads no shards and is safe to stop", id))
	}))
	return cmd
}

// unsafeToStopError words the failure of the check that follows a drain. A rejection has the form "verdict: cause".
func unsafeToStopError(id uint64, err error) error {
	if invalid, ok := errors.AsType[*shard.InvalidError](err); ok {
		if _, cause, found := strings.Cut(invalid.Reason, ": "); found {
			reason := fmt.Sprintf("%d is drained but NOT safe to stop: %s", id, cause)
			return &shard.InvalidError{Field: "node", Reason: reason}
		}
	}
	return fmt.Errorf("node %d is drained but may NOT be safe to stop, because the final check failed: %w", id, err)
}

func nodeDecommissionCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "decommission ID",
		Short: "Permanently remove a node from the cluster",
		Long: "Permanently remove a node from the cluster. The node's leaders and replicas move to other nodes, " +
			"and then its process exits. Its store cannot be reused. Also use this command to remove a node that " +
			"has failed permanently.\n\n" +
			"If no other node can accept the replicas, pass --shrink to let shards continue with fewer voters, " +
			"down to a minimum of one." + waitHelp,
		Example: `  kiloraft node decommission 4 --timeout 1h
  kiloraft node decommission 3 --shrink --dry-run`,
		Args: cli.ArgumentNames(1, "ID"),
	}
	shrink := cmd.Flags().Bool("shrink", false,
		"let shards continue with fewer voters if no other node can accept the replicas")
	dryRun := cli.AddDryRunFlag(cmd)
	cmd.RunE = cc.WaitOnCluster(withID("a node", "node list", func(ctx context.Context, c *connection.Conn, id uint64) error {
		q := &kiloraftpb.DecommissionNodeRequest{Node: id, DryRun: *dryRun, Shrink: *shrink}
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.DecommissionNode, q)
		if err != nil {
			return err
		}
		return finishOperation(ctx, cc, c, response, *dryRun, fmt.Sprintf("node %d has no replicas left and is no longer part of the cluster", id))
	}))
	return cmd
}
