package debug

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cluster"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// checkRecord is the consistency check of a shard, as JSON.
type checkRecord struct {
	Shard    uint64               `json:"shard"`
	Index    uint64               `json:"index"`   // of the log entry as of which the replicas are compared
	Verdict  string               `json:"verdict"` // "same", "differs" or "incomplete"
	Error    string               `json:"error,omitempty"`
	Replicas []checkReplicaRecord `json:"replicas"`
}

type checkReplicaRecord struct {
	Node     uint64 `json:"node"`
	Replica  uint64 `json:"replica"`
	Leading  bool   `json:"leading"`
	State    string `json:"state"`
	Reason   string `json:"reason,omitempty"`
	Digest   string `json:"digest"`
	Versions uint64 `json:"versions"`
	Bytes    uint64 `json:"bytes"`
}

const (
	verdictSame       = "same"
	verdictDiffers    = "differs"
	verdictIncomplete = "incomplete"
)

func debugCheckCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check [ID]…",
		Short: "Check that a shard's replicas are consistent",
		Long: "Check that a shard's replicas are consistent by comparing digests that they compute at the same log " +
			"entry. Nodes also run this check periodically, as configured by the shard.check_interval setting, and " +
			"`kiloraft status` reports any mismatch. A replica that differs from the majority stops serving " +
			"requests and is rebuilt.\n\n" +
			"The timeout applies to each shard separately. Time spent computing digests counts toward it only if " +
			"you pass --timeout on the command line.",
		Example: `  kiloraft debug check 5
  kiloraft debug check --all --timeout 1m`,
		Args: cobra.ArbitraryArgs,
	}
	all := cmd.Flags().Bool("all", false, "check all shards, several at a time")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *all != (len(args) == 0) {
			return cli.Usagef("pass shard IDs or --all")
		}
		var ids []uint64
		for _, text := range args {
			id, err := cli.ParseID(text, "a shard", "shard list")
			if err != nil {
				return err
			}
			ids = append(ids, id)
		}
		records, err := runChecks(cmd.Context(), cc, ids)
		if err != nil {
			return err
		}
		return printChecks(cc, records)
	}
	return cmd
}

// concurrentChecks is half of the digests that a node queues. The others are for periodic checks.
const concurrentChecks = 4

// checkLimits bounds the wait for one shard.
type checkLimits struct {
	timeout time.Duration
	// computing is how long replicas may compute without that counting for the timeout.
	computing time.Duration
}

// extend returns a context that ends later than old by the time that replicas have computed, as far as that is allowed.
func (l *checkLimits) extend(parent, old context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	deadline, _ := old.Deadline()
	d = min(d, l.computing)
	l.computing -= d
	return context.WithDeadline(parent, deadline.Add(d))
}

// runChecks returns the records of shards, in their order. Without IDs it checks all shards, several at once.
func runChecks(ctx context.Context, cc *cli.Context, ids []uint64) ([]checkRecord, error) {
	c, err := cc.Dial()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	workers := 1 // an ID may be given twice, and a replica takes part in one check at a time
	if len(ids) == 0 {
		if ids, err = allShardIDs(ctx, cc, c); err != nil {
			return nil, err
		}
		workers = min(concurrentChecks, len(ids))
	}
	limits := checkLimits{timeout: cc.Global.Timeout, computing: math.MaxInt64}
	if cc.HasWaitLimit() { // a node computes one digest at a time, so a shard may wait for those of the other workers
		limits.computing = time.Duration(workers-1) * min(limits.timeout, math.MaxInt64/concurrentChecks)
	}

	var mu sync.Mutex
	progress := output.ProgressUpdate{Text: "comparing replicas", Total: uint64(len(ids)), Unit: "shards"}
	meter := cc.StartMeter(progress.Text)
	defer meter.Stop()
	meter.Show(progress)
	records := make([]checkRecord, len(ids))
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(workers)
	for i := 0; i < len(ids) && groupCtx.Err() == nil; i++ {
		group.Go(func() (err error) {
			records[i], err = checkShard(groupCtx, c, ids[i], limits)
			mu.Lock()
			defer mu.Unlock()
			progress.Done++
			meter.Show(progress)
			return err
		})
	}
	return records, cmp.Or(group.Wait(), ctx.Err())
}

func allShardIDs(ctx context.Context, cc *cli.Context, c *connection.Conn) (ids []uint64, err error) {
	ctx, cancel := cc.WithTimeout(ctx)
	defer cancel()
	list, err := c.ListShards(ctx, &kiloraftpb.ListShardsRequest{})
	for _, s := range list.GetShards() {
		ids = append(ids, s.GetDescriptor_().GetId())
	}
	return ids, err
}

// printChecks prints the records, and returns an error unless all replicas are the same.
func printChecks(cc *cli.Context, records []checkRecord) error {
	verdicts := map[string]uint64{}
	for _, r := range records {
		verdicts[r.Verdict]++
	}
	if err := cc.Print(records, func(w io.Writer) error { return writeChecks(w, records) }); err != nil {
		return err
	}
	checked := words.Plural(len(records), "shard")
	switch {
	case verdicts[verdictDiffers] > 0:
		return fmt.Errorf("%s of %s have replicas that differ", words.Count(verdicts[verdictDiffers]), checked)
	case verdicts[verdictIncomplete] > 0:
		return fmt.Errorf("%s of %s were not compared on all replicas", words.Count(verdicts[verdictIncomplete]), checked)
	}
	return nil
}

// checkShard starts a check at the shard's leader, and waits for the results of all replicas.
// If its time ends first, the record says what is missing. An error means that no shard can be
// checked.
func checkShard(parent context.Context, c *connection.Conn, id uint64, limits checkLimits) (checkRecord, error) {
	began, polled := time.Now(), time.Now()
	ctx, cancel := context.WithTimeout(parent, limits.timeout)
	defer func() { cancel() }()
	r := checkRecord{Shard: id, Verdict: verdictIncomplete, Replicas: []checkReplicaRecord{}}
	last := errors.New("it has no leader")
	var begun *kiloraftpb.ShardInfo // the shard just before the check; nil while none is under way
	for {
		s, leader, err := shardAndLeader(ctx, c, id)
		switch {
		case err != nil && ctx.Err() == nil:
			r.Error = connection.PlainText(err.Error())
			return r, nil
		case err != nil:
		case begun == nil && leader != nil:
			if r.Index, last = startCheck(ctx, c, leader, id); last == nil {
				begun = s
				continue
			}
			if denied := new(shard.DeniedError); errors.As(last, &denied) {
				return r, last
			}
		case begun != nil:
			if r.update(s) {
				if !r.metWrite() {
					return r, nil
				}
				begun, last = nil, errors.New("the shard was written during each check")
				break
			}
			if r.interrupted(begun, s) {
				if r.Verdict == verdictDiffers {
					return r, nil
				}
				begun, last = nil, errors.New("the shard's leader, span or replicas changed during the check")
				break
			}
			last = errors.New("not all replicas have finished; pass a longer --timeout")
			if r.computing() {
				cancel()
				ctx, cancel = limits.extend(parent, ctx, time.Since(polled))
			}
		}
		polled = time.Now()
		pause := min(time.Since(began)/10, limits.timeout/10, time.Second) // each poll costs all nodes a report
		select {
		case <-ctx.Done():
			r.Error = last.Error()
			return r, nil
		case <-time.After(max(pause, connection.StatusPollIntervalMin)):
		}
	}
}

// startCheck starts a check at the leader, and returns the log index of the check.
func startCheck(ctx context.Context, c *connection.Conn, leader *kiloraftpb.NodeInfo, id uint64) (index uint64, err error) {
	err = c.WithNode(ctx, leader, func(node *connection.Conn) error {
		response, err := connection.CallAdmin(ctx, node, kiloraftpb.AdminClient.CheckShard, &kiloraftpb.CheckShardRequest{Shard: id})
		index = response.GetIndex()
		return err
	})
	return index, err
}

// shardAndLeader returns a shard and the node of its leader, which is nil if there is none.
func shardAndLeader(ctx context.Context, c *connection.Conn, id uint64) (*kiloraftpb.ShardInfo, *kiloraftpb.NodeInfo, error) {
	s, err := cluster.FindShard(ctx, c, &kiloraftpb.ListShardsRequest{Id: id}, fmt.Sprintf("shard %d does not exist; `kiloraft shard list` shows those that do", id))
	if err != nil {
		return nil, nil, err
	}
	nodes, err := c.ListNodes(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, n := range nodes.GetNodes() {
		if n.GetId() == s.GetLeaderNode() {
			if err := c.CheckPlaintext(n.GetAddress()); err != nil {
				return nil, nil, fmt.Errorf("node %d: %w", n.GetId(), err)
			}
			return s, n, nil
		}
	}
	return s, nil, nil
}

// update sets the replicas' states and the verdict from the latest report about the shard. It
// reports whether all replicas have finished.
func (r *checkRecord) update(s *kiloraftpb.ShardInfo) bool {
	r.Replicas = []checkReplicaRecord{}
	finished := true
	r.Verdict = verdictSame
	for _, m := range s.GetDescriptor_().GetReplicas() {
		p := checkReplicaRecord{Node: m.GetNode(), Replica: m.GetId(), State: string(replica.CheckNotCompared),
			Reason: "its node is unreachable"}
		for _, info := range s.GetReplicas() {
			if info.GetReplica() != m.GetId() {
				continue
			}
			check := info.GetCheck()
			p.Leading = info.GetLeading()
			if check.GetIndex() < r.Index { // the result of an earlier check
				p.State, p.Reason = "behind", ""
				break
			}
			p.State, p.Reason, p.Digest = check.GetState(), check.GetReason(), hex.EncodeToString(check.GetDigest())
			p.Versions, p.Bytes = check.GetVersions(), check.GetBytes()
		}
		r.Replicas = append(r.Replicas, p)
		switch replica.CheckState(p.State) {
		case replica.CheckSame:
		case replica.CheckDiffers:
			r.Verdict = verdictDiffers
		case replica.CheckNotCompared:
			if r.Verdict == verdictSame {
				r.Verdict = verdictIncomplete
			}
		default:
			finished = false
		}
	}
	if !finished && r.Verdict == verdictSame {
		r.Verdict = verdictIncomplete
	}
	return finished
}

// computing reports whether a replica computes its digest, or has queued it.
func (r *checkRecord) computing() bool {
	return slices.ContainsFunc(r.Replicas, func(p checkReplicaRecord) bool {
		return p.State == string(replica.CheckComputing)
	})
}

// interrupted reports whether missing results may never come. A leader's digest is lost with its term, or in a split
// or merge. A replica that is past the check and knows nothing of it has got a snapshot, or was restarted.
func (r *checkRecord) interrupted(begun, now *kiloraftpb.ShardInfo) bool {
	return now.GetTerm() > begun.GetTerm() ||
		now.GetDescriptor_().GetEpoch().GetVersion() > begun.GetDescriptor_().GetEpoch().GetVersion() ||
		slices.ContainsFunc(now.GetReplicas(), func(p *kiloraftpb.ReplicaInfo) bool {
			return p.GetApplied() >= r.Index && p.GetCheck().GetIndex() < r.Index
		})
}

// metWrite reports whether replicas were not compared only because a write came between them. Then
// another check is made.
func (r *checkRecord) metWrite() bool {
	return r.Verdict == verdictIncomplete && !slices.ContainsFunc(r.Replicas, func(p checkReplicaRecord) bool {
		return p.State == string(replica.CheckNotCompared) && !(replica.CheckReport{Reason: p.Reason}).MetWrite()
	})
}

func writeChecks(w io.Writer, records []checkRecord) error {
	var rows [][]string
	for _, r := range records {
		if len(r.Replicas) == 0 {
			rows = append(rows, []string{output.Decimal(r.Shard), r.Verdict, "", "", "", "", "", r.Error})
		}
		for _, p := range r.Replicas {
			node := output.Decimal(p.Node)
			if p.Leading {
				node += " (leader)"
			}
			rows = append(rows, []string{output.Decimal(r.Shard), r.Verdict, node, p.State, describe.Truncate(p.Digest, 16), words.Count(p.Versions), words.Size(p.Bytes), p.Reason})
		}
	}
	return output.WriteTable(w, []string{"SHARD", "VERDICT", "NODE", "STATE", "DIGEST", "VERSIONS", "SIZE", "REASON"}, rows)
}
