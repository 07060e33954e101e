package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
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
	Problems           []string               `json:"problems"`
	NodeDetails        []nodeRecord           `json:"node_details"`
}

func newStatusRecord(s *kiloraftpb.StatusResponse) statusRecord {
	r := statusRecord{Healthy: s.GetHealthy(), Nodes: s.GetNodes(), NodesLive: s.GetNodesLive(), Shards: s.GetShards(),
		UnderReplicated: s.GetUnderReplicated(), Leaderless: s.GetLeaderless(), ShardsWithOldParts: s.GetShardsWithOldParts(), Revision: s.GetRevision(), CompactedRevision: s.CompactedRevision, Keys: s.GetKeys(), Bytes: s.GetBytes(),
		Joining: append([]string{}, s.GetJoining()...), Problems: append([]string{}, s.GetProblems()...), NodeDetails: convertAll(s.GetNodeInfos(), newNodeRecord)}
	upgrade := newUpgradeState(s.GetNodeInfos())
	r.ClusterVersion, r.Problems = upgrade.cluster.Active, append(r.Problems, upgrade.problems()...)
	if id, err := api.ToClusterID(s.GetClusterId()); err == nil {
		r.Cluster = id.String()
	}
	return r
}

func (a *app) statusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the cluster's health on one screen",
		Long: "Show the cluster's health on one screen: what is wrong, since when, and what to do. " +
			"With --wait, wait until the nodes of the --join list have joined, and every shard has a leader and three caught-up voters, or as many as there are live nodes. " +
			"The exit code is 1 if a shard has no leader and cannot serve. `kiloraft doctor` finds more problems.",
		Example: `  kiloraft status
  kiloraft status --wait --timeout 1m`,
		Args: noArguments,
	}
	wait := cmd.Flags().Bool("wait", false, "wait until all shards are served and replicated, or for --timeout if that is given")
	cmd.RunE = a.waitOnCluster(func(ctx context.Context, c *clusterConn, _ []string) error {
		if *wait {
			return a.waitAndPrintStatus(ctx, c)
		}
		s, err := c.status(ctx)
		if err != nil {
			return err
		}
		if err := a.printStatus(s); err != nil {
			return err
		}
		if s.GetLeaderless() > 0 {
			return &exitError{code: exitFailed} // the status is the message
		}
		return nil
	})
	return cmd
}

// fullyReplicated reports whether all shards that a new cluster was asked for exist, no node is
// still joining, and every shard has a leader, and as many caught-up voters as the live nodes allow.
func fullyReplicated(s *kiloraftpb.StatusResponse) bool {
	return s.GetShards() > 0 && len(s.GetJoining()) == 0 && s.GetInitialShards() == 0 && s.GetLeaderless() == 0 && s.GetUnderReplicated() == 0
}

func (a *app) waitAndPrintStatus(ctx context.Context, c *clusterConn) error {
	s, err := a.waitWithProgress(ctx, c, fullyReplicated)
	if s != nil {
		if printErr := a.printStatus(s); printErr != nil {
			return printErr
		}
	}
	return err
}

// waitWithProgress is waitForStatus, and shows how many shards are ready.
func (a *app) waitWithProgress(ctx context.Context, c *clusterConn, ready func(*kiloraftpb.StatusResponse) bool) (*kiloraftpb.StatusResponse, error) {
	progress := a.newProgress()
	progress.started, progress.lastLineAt = progress.now(), progress.now() // a short wait shows nothing
	defer progress.clear()
	return c.waitForStatus(ctx, ready, func(s *kiloraftpb.StatusResponse, err error) {
		if err != nil {
			progress.show(progressUpdate{text: a.errorText(err)})
			return
		}
		total := max(s.GetShards(), s.GetInitialShards()+1) // with the meta shard
		progress.show(progressUpdate{text: replicationText(s), done: s.GetShards() - min(s.GetUnderReplicated(), s.GetShards()), total: total, unit: "shards"})
	})
}

// statusPollIntervalMin and statusPollIntervalMax bound the time between two requests to a cluster that is
// not ready. Within them it is as long as the last answer took: with thousands of shards the nodes have
// better things to do than to answer.
const (
	statusPollIntervalMin = 100 * time.Millisecond
	statusPollIntervalMax = time.Second
)

// waitForStatus asks for the status until ready reports true, also while no endpoint answers.
// notReady, if not nil, gets every other status, or why there is none. When ctx ends,
// waitForStatus returns the last status, if any, and an error that says what is missing.
func (c *clusterConn) waitForStatus(ctx context.Context, ready func(*kiloraftpb.StatusResponse) bool, notReady func(*kiloraftpb.StatusResponse, error)) (*kiloraftpb.StatusResponse, error) {
	var last *kiloraftpb.StatusResponse
	var lastErr error
	for {
		asked := time.Now()
		s, err := c.status(ctx)
		switch {
		case err == nil && ready(s):
			return s, nil
		case err == nil:
			last, lastErr = s, nil
		case last == nil && lastErr == nil || !errors.Is(err, context.DeadlineExceeded):
			lastErr = err
		default:
			// The end of ctx has cut this request short. The result of the one before says more.
		}
		if notReady != nil && ctx.Err() == nil {
			notReady(s, err)
		}
		select {
		case <-time.After(min(max(statusPollIntervalMin, time.Since(asked)), statusPollIntervalMax)):
			continue
		case <-ctx.Done():
		}
		switch {
		case lastErr != nil:
			return last, fmt.Errorf("%w: %w", ctx.Err(), lastErr)
		case last != nil:
			return last, fmt.Errorf("%w: %s", ctx.Err(), replicationText(last))
		}
		return nil, fmt.Errorf("%w: no endpoint answers: %s", ctx.Err(), strings.Join(c.endpoints, ", "))
	}
}

// replicationText returns what is missing until a cluster is fully replicated.
func replicationText(s *kiloraftpb.StatusResponse) string {
	text := fmt.Sprintf("%d of %d nodes are live, %d of %d shards have no leader, %d have too few caught-up voters",
		s.GetNodesLive(), s.GetNodes(), s.GetLeaderless(), s.GetShards(), s.GetUnderReplicated())
	if joining := s.GetJoining(); len(joining) > 0 {
		text += ", not joined yet: " + strings.Join(joining, ", ")
	}
	if n := s.GetInitialShards(); n > 0 {
		text += fmt.Sprintf(", %d shards are still to be created", n+1-min(s.GetShards(), n+1))
	}
	return text
}

func (a *app) printStatus(s *kiloraftpb.StatusResponse) error {
	r := newStatusRecord(s)
	return a.print(r, func(w io.Writer) error {
		return errors.Join(a.writeHealth(w, &r), writeNodeTable(w, r.NodeDetails))
	})
}

// messageIndent is the column at which messages of status and doctor begin.
const messageIndent = 10

// writeHealth writes the cluster's health, its problems, and its size.
func (a *app) writeHealth(w io.Writer, r *statusRecord) error {
	var b strings.Builder
	nodes := fmt.Sprintf("%d of %d nodes live", r.NodesLive, r.Nodes)
	if len(r.Joining) > 0 {
		nodes += fmt.Sprintf(", %d still joining", len(r.Joining))
	}
	switch {
	case r.Healthy:
		fmt.Fprintf(&b, "%s   %s, %s shards, all with a leader and enough caught-up voters\n", a.emphasis(w, true, "healthy"), nodes, commas(r.Shards))
	case r.Leaderless > 0:
		fmt.Fprintf(&b, "%s    %s, %s of %s shards cannot serve\n", a.emphasis(w, false, "outage"), nodes, commas(r.Leaderless), commas(r.Shards))
	default:
		fmt.Fprintf(&b, "%s  %s, all %s shards serve", a.emphasis(w, false, "degraded"), nodes, commas(r.Shards))
		if r.UnderReplicated > 0 {
			fmt.Fprintf(&b, ", %s with too few caught-up voters", commas(r.UnderReplicated))
		}
		b.WriteString("\n")
	}
	for _, p := range r.Problems {
		fmt.Fprintf(&b, "          %s\n", strings.ReplaceAll(p, "\n", "\n          "))
	}
	revisions := decimal(r.Revision)
	if r.CompactedRevision != nil {
		revisions += ", compacted " + decimal(*r.CompactedRevision)
	}
	fmt.Fprintf(&b, "cluster   %s   revision %s   %s in %s (estimates)\n\n", r.Cluster, revisions, bytesText(r.Bytes), plural(r.Keys, "key"))
	_, err := io.WriteString(w, fold(b.String(), terminalWidth(w), messageIndent))
	return err
}
