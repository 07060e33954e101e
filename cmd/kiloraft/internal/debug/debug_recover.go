package debug

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/admin/recovery"
	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cluster"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/encryption"
)

// recoveryRecord is the recovery of a shard, as JSON.
type recoveryRecord struct {
	Shard          uint64                  `json:"shard"`
	Keyspace       string                  `json:"keyspace"`
	Start          string                  `json:"start"`
	End            string                  `json:"end"`
	Epoch          cluster.EpochRecord     `json:"epoch"`
	NewEpoch       cluster.EpochRecord     `json:"new_epoch"`
	Replica        uint64                  `json:"replica"` // the replica in this store
	Role           string                  `json:"role"`
	NewReplica     uint64                  `json:"new_replica"` // its ID after the recovery
	Applied        uint64                  `json:"applied_index"`
	AppliedTerm    uint64                  `json:"applied_term"`
	Committed      uint64                  `json:"committed_index"` // as far as the replica knows
	Last           uint64                  `json:"last_index"`
	LastTerm       uint64                  `json:"last_term"`
	NotCommitted   uint64                  `json:"entries_not_known_committed"`
	Revision       uint64                  `json:"last_revision"`
	Lost           []cluster.ReplicaRecord `json:"lost"`                 // on the nodes of --lost
	Others         []cluster.ReplicaRecord `json:"others"`               // on other nodes; they are removed, too
	MajorityIsLeft bool                    `json:"majority_may_be_left"` // the others and this one may be a majority
	// UnappliedSplit is a split in the replica's log. The shard cannot be recovered from this store.
	UnappliedSplit *splitEntryRecord `json:"unapplied_split,omitempty"`
	UnappliedMerge *mergeEntryRecord `json:"unapplied_merge,omitempty"` // likewise
	MergesWith     uint64            `json:"merges_with,omitempty"`     // the shard of a merge that the recovery of both aborts
	Differs        bool              `json:"differs,omitempty"`         // from other replicas, by a consistency check
	Recovered      bool              `json:"recovered"`

	plan recovery.Shard
}

// splitEntryRecord is a log entry that splits a shard, as JSON.
type splitEntryRecord struct {
	Index    uint64 `json:"index"`
	Key      string `json:"key"`
	NewShard uint64 `json:"new_shard"`
}

// mergeEntryRecord is a log entry that commits a merge, as JSON.
type mergeEntryRecord struct {
	Index         uint64 `json:"index"`
	AbsorbedShard uint64 `json:"absorbed_shard"`
}

func newRecoveryRecord(p recovery.Shard) recoveryRecord {
	r := recoveryRecord{Shard: uint64(p.Before.ID), Keyspace: "user", Start: shard.FormatKey(p.Before.Span.Start), End: shard.FormatKey(p.Before.Span.End),
		Epoch:    cluster.EpochRecord{Version: p.Before.Epoch.Version, ConfVersion: p.Before.Epoch.ConfVersion},
		NewEpoch: cluster.EpochRecord{Version: p.After.Epoch.Version, ConfVersion: p.After.Epoch.ConfVersion},
		Replica:  uint64(p.Old.ID), Role: p.Old.Role.String(), NewReplica: uint64(p.New),
		Applied: p.Applied, AppliedTerm: p.AppliedTerm, Committed: p.Committed, Last: p.Last, LastTerm: p.LastTerm,
		NotCommitted: p.Last - p.Committed, Revision: uint64(p.LastRevision),
		Lost: cluster.ReplicaRecords(p.Lost), Others: cluster.ReplicaRecords(p.Others), MajorityIsLeft: p.MajorityRemains, MergesWith: uint64(p.MergesWith), plan: p}
	r.Differs = p.Differs
	if s := p.UnappliedSplit; s != nil {
		r.UnappliedSplit = &splitEntryRecord{s.Index, shard.FormatKey(s.Key), uint64(s.Child)}
	}
	if m := p.UnappliedMerge; m != nil {
		r.UnappliedMerge = &mergeEntryRecord{m.Index, uint64(m.Right)}
	}
	if p.Before.ID == shard.MetaID {
		r.Keyspace = "system"
	}
	return r
}

type recoverFlags struct {
	store                         string
	keys                          encryption.Keys
	lost                          []uint
	shards                        []uint
	join                          []string // more addresses at which nodes may run
	yes, destroyed, force, dryRun bool
}

func debugRecoverCommand(cc *cli.Context) *cobra.Command {
	var f recoverFlags
	cmd := &cobra.Command{
		Use:   "recover --store DIR --lost NODE",
		Short: "Recover shards that have permanently lost quorum",
		Long: "Recover shards that have permanently lost a majority of their voters. Run this command on the store " +
			"of a stopped node that holds a surviving replica. That replica becomes the shard's only voter and " +
			"serves the data that it holds. Placement adds more replicas later.\n\n" +
			"Recovery can lose data. Acknowledged writes that never reached this replica are lost, and writes that " +
			"were never acknowledged may appear.\n\n" +
			"Do not use this command if the disks of the lost nodes still exist. Restart those nodes instead, " +
			"which loses no data. If their addresses have changed, start each node with --join set to the " +
			"addresses of the others.\n\n" +
			"The command makes no changes if a lost node is still running. It looks for the lost nodes at the " +
			"addresses recorded in this store, passed in --join and --endpoints, or reported by other nodes. To " +
			"connect over TLS, pass --certs-dir. If no other node in the cluster responds, this check is " +
			"inconclusive, and you must confirm that the disks have been destroyed.\n\n" +
			"Recover each shard from only one store, and make sure that the lost nodes never start again. " +
			"Otherwise, the lost replicas could form a quorum and serve a second copy of the shard.\n\n" +
			"A shard is rejected if running nodes report that it has since been split or merged, because clients " +
			"would not find the recovered data. If no other node is running, use --dry-run on every remaining " +
			"store and compare the shard's EPOCH. The epoch has the form SPLITS.MEMBERSHIP, such as 5.12, where " +
			"merges count as splits. Recover from the store with the highest first number.\n\n" +
			"A replica is also rejected if its log contains an unapplied split or merge, or if it holds an " +
			"unfinished restore or import. Two shards that were being merged are recovered together and remain " +
			"separate shards.",
		Example: `  kiloraft debug recover --store ./n3 --lost 1 --lost 2 --dry-run
  kiloraft debug recover --store ./n3 --lost 1 --lost 2 --join 10.0.0.7:7400,10.0.0.8:7400`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := completeRecoverFlags(cc, cmd, &f); err != nil {
				return err
			}
			return recoverShards(cmd.Context(), cc, &f)
		},
	}
	cli.IgnoreGlobalFlags(cmd, "timeout")
	flags := cmd.Flags()
	flags.StringVar(&f.store, "store", "", "store `DIR` of the stopped node, or its --data-dir")
	cc.AddStoreKeyFlag(cmd, storeKeyUsage)
	flags.UintSliceVar(&f.lost, "lost", nil,
		"ID of a `NODE` that is permanently lost, along with its disk; can be repeated")
	flags.UintSliceVar(&f.shards, "shard", nil,
		"recover only the shard with this `ID`; can be repeated (default: all shards that have lost quorum)")
	flags.Lookup("lost").DefValue, flags.Lookup("shard").DefValue = "", "" // help would show []
	flags.StringSliceVar(&f.join, "join", nil,
		"additional comma-separated `ADDRESSES` (host:port) at which to look for the lost nodes")
	flags.BoolVar(&f.dryRun, "dry-run", false, "show what the command would do without making changes")
	cli.GiveVariables(cmd, "dry-run")
	flags.BoolVar(&f.yes, "yes", false, "skip the confirmation prompt")
	flags.BoolVar(&f.destroyed, "destroyed", false,
		"with --yes, confirm that the disks of the lost nodes no longer exist; required if no other node in the "+
			"cluster responds")
	flags.BoolVar(&f.force, "force", false,
		"recover even if a quorum may have survived or a lost node is still running")
	return cmd
}

// completeRecoverFlags finds the store, and the addresses at which nodes may run.
func completeRecoverFlags(cc *cli.Context, cmd *cobra.Command, f *recoverFlags) (err error) {
	if f.join, err = cc.NodeAddresses("--join", f.join); err != nil {
		return err
	}
	if cmd.Flags().Changed("endpoints") { // the default is no hint
		endpoints, err := cc.NodeAddresses("--endpoints", cc.Global.Endpoints)
		if err != nil {
			return err
		}
		f.join = append(f.join, endpoints...)
	}
	if f.store, err = cc.StoppedStorePath(f.store); err != nil {
		return err
	}
	f.keys, err = readStoreKeys(cc, cmd, f.store)
	return err
}

// recoverShards opens the store of a stopped node, shows what a recovery would do, asks for
// confirmation, and recovers the shards.
func recoverShards(ctx context.Context, cc *cli.Context, f *recoverFlags) (err error) {
	switch {
	case f.store == "":
		return cli.Usagef("--store is missing: set it to the data directory of the stopped node")
	case len(f.lost) == 0:
		return cli.Usagef("--lost is missing: pass the ID of each node that is permanently lost")
	case f.force && len(f.shards) == 0:
		return cli.Usagef("--force needs --shard: pass each shard to recover even though it may still have quorum")
	}
	store, err := recovery.OpenOffline(f.store, f.keys...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	id, err := store.Identity()
	if err != nil {
		return err
	}
	if err := cc.CheckStoreCluster(id.Cluster); err != nil {
		return err
	}
	plan, err := recovery.Prepare(ctx, store, remainingNodes{cc, store, f.join}, recovery.Request{Force: f.force,
		Lost:   output.ConvertAll(f.lost, func(n uint) shard.NodeID { return shard.NodeID(n) }),
		Shards: output.ConvertAll(f.shards, func(n uint) shard.ID { return shard.ID(n) })})
	if err != nil {
		return withFlagAdvice(err)
	}
	records := output.ConvertAll(plan.Shards, newRecoveryRecord)
	writeRecovery(cc.Stderr, uint64(id.Node), records)
	if f.dryRun {
		fmt.Fprintln(cc.Stderr, "dry run: nothing was changed")
		return cc.Print(records, func(io.Writer) error { return nil })
	}
	destroyed, err := confirmRecovery(ctx, cc, f, plan)
	if err != nil {
		return err
	}
	if err := plan.Execute(ctx, destroyed); err != nil {
		return err
	}
	for i := range records {
		records[i].Recovered = true
	}
	return cc.PrintLine(records, "%s recovered; start node %d", words.Plural(len(records), "shard"), id.Node)
}

// remainingNodes is the recovery.Cluster that this machine reaches.
type remainingNodes struct {
	cc    *cli.Context
	store *recovery.Offline
	join  []string
}

func (n remainingNodes) FindNodes(ctx context.Context, lost []shard.NodeID) (recovery.NodeSearch, error) {
	creds, err := n.cc.Credentials()
	if err != nil {
		return recovery.NodeSearch{}, err
	}
	return n.store.FindNodes(ctx, lost, n.join, creds)
}

func (n remainingNodes) ListShards(ctx context.Context, addresses []string) ([]*kiloraftpb.ShardInfo, error) {
	creds, err := n.cc.Credentials()
	if err != nil {
		return nil, err
	}
	user, err := n.cc.Login()
	if err != nil {
		return nil, err
	}
	c, err := connection.Dial(connection.Target{Endpoints: addresses, Creds: creds, User: user, Timeout: n.cc.Global.Timeout})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	list, err := c.ListShards(ctx, &kiloraftpb.ListShardsRequest{})
	if err != nil {
		return nil, fmt.Errorf("nothing was done: other nodes are running, but did not report whether the shards have "+
			"since been split or merged (if they wait to migrate their stores, stop them first): %w", err)
	}
	return list.GetShards(), nil
}

// withFlagAdvice adds to a refusal the flags that lead on. It returns other errors as they are.
func withFlagAdvice(err error) error {
	r, ok := errors.AsType[*recovery.Refusal](err)
	if !ok {
		return err
	}
	advice, shards := "", strings.ReplaceAll(words.List(r.Shards), " ", "")
	switch {
	case r.Rule == recovery.MajorityMayRemain:
		advice = "; start them, or pass --force --shard " + shards
	case r.Rule == recovery.LostNodeRuns:
		advice = ". To recover anyway, stop the running node permanently, or pass --force --shard ID"
	case r.Rule == recovery.StoreLacksSplit && shards != "":
		advice = "\nto recover only the other shards, pass --shard " + shards
	case r.Rule == recovery.LossUnproven:
		advice = ". If the disks are destroyed, add --destroyed"
	}
	return fmt.Errorf("nothing was done: %w%s", err, advice)
}

// writeRecovery writes what will be done, and what may be lost by it. self is the node of the
// store.
func writeRecovery(w io.Writer, self uint64, records []recoveryRecord) {
	recoverable := uint64(0)
	for _, r := range records {
		if r.plan.Refusal == nil {
			recoverable++
		}
	}
	if recoverable > 0 {
		fmt.Fprintf(w, "node %d will become the only voter of %s. In each shard:\n"+
			"  - acknowledged writes that never reached this node (after LAST INDEX) will be lost; "+
			"their number is unknown\n"+
			"  - log entries counted under MAYBE UNCOMMITTED will be committed, even if they were never acknowledged\n"+
			"  - the other replicas will be removed; if their nodes reconnect, "+
			"they stop serving and keep a copy of the data\n\n", self, words.Plural(recoverable, "shard"))
	}
	var rows [][]string
	for _, r := range records {
		rows = append(rows, []string{output.Decimal(r.Shard), r.Keyspace, r.Epoch.String(), r.Role, output.Decimal(r.Applied), output.Decimal(r.Last), output.Decimal(r.LastTerm),
			output.Decimal(r.NotCommitted), output.Decimal(r.Revision), replicaIDsText(r.Lost), replicaIDsText(r.Others)})
	}
	_ = output.WriteTable(w, []string{"SHARD", "KEYSPACE", "EPOCH", "ROLE HERE", "APPLIED", "LAST INDEX", "LAST TERM", "MAYBE UNCOMMITTED", "LAST REVISION", "LOST", "ALSO REMOVED"}, rows)
	for _, r := range records {
		if r.Keyspace == "system" {
			fmt.Fprint(w, "\nshard 1 is the meta shard: "+
				"revisions and the IDs of new nodes and shards will jump ahead.\n"+
				"If this node has no record of a lease, all keys attached to that lease will be deleted, "+
				"in every shard.\n")
		}
		if r.plan.Refusal != nil {
			fmt.Fprintf(w, "\nCANNOT RECOVER FROM THIS STORE: %v\n", r.plan.Refusal)
		}
		if m := r.plan.Before.Merge; m.Phase == shard.MergeOpen && r.plan.Refusal == nil {
			fmt.Fprintf(w, "\nshard %d was about to absorb shard %d: that merge will be aborted.\n", r.Shard, m.Right)
		}
		if r.Differs {
			fmt.Fprintf(w, "Shard %d: a consistency check found that this replica differs from others, "+
				"so it may be corrupt. A recovery would serve and replicate its data; "+
				"use another store or a backup if you can.\n", r.Shard)
		}
		if len(r.Others) > 0 {
			fmt.Fprintf(w, "\nshard %d has replicas on nodes that are not listed in --lost: %s.\n"+
				"Run --dry-run on those nodes. If one has a higher LAST TERM, or the same term and a higher\n"+
				"LAST INDEX, recover the shard from that node instead.\n", r.Shard, describe.Replicas(r.plan.Others))
		}
		if r.MajorityIsLeft {
			fmt.Fprintf(w, "\nshard %d MAY STILL HAVE QUORUM. If those replicas are running, "+
				"two copies of the shard will serve different data.\n", r.Shard)
		}
	}
	fmt.Fprintln(w)
}

// replicaIDsText lists replicas with their IDs: "4 on node 1, 5 on node 2".
func replicaIDsText(replicas []cluster.ReplicaRecord) string {
	texts := output.ConvertAll(replicas, func(r cluster.ReplicaRecord) string { return fmt.Sprintf("%d on node %d", r.Replica, r.Node) })
	return cmp.Or(words.List(texts), "–")
}

// confirmRecovery fails if the plan is refused, or if the user does not want it. destroyed is the user's word that
// the disks of the lost nodes are gone.
func confirmRecovery(ctx context.Context, cc *cli.Context, f *recoverFlags, plan *recovery.Plan) (destroyed bool, err error) {
	destroyed = f.destroyed || !f.yes && plan.Doubt != "" // by the flag, or by the answer below
	if err := plan.Check(destroyed); err != nil {
		return false, withFlagAdvice(err)
	}
	word, question := "recover", "to continue"
	if plan.Doubt != "" {
		fmt.Fprintf(cc.Stderr, "%s.\n\n", output.Wrap("WARNING: "+plan.Doubt, cli.HelpWidth))
		word, question = "destroyed", "to confirm that these disks are permanently lost"
	}
	if !f.yes && !cc.Confirmed(ctx, word, question) {
		return false, errors.New("nothing was done: it was not confirmed")
	}
	return destroyed, nil
}
