package debug

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/admin/recovery"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/encryption"
)

// restoreRecord is the JSON output of restore.
type restoreRecord struct {
	Compared  uint64         `json:"compared"`  // keys in the copy
	Newer     []restoredKey  `json:"newer"`     // those whose value in the copy is newer
	Differing []differingKey `json:"differing"` // those with another value that is not newer
	DryRun    bool           `json:"dry_run"`
}

// restoredKey is a recovery.NewerKey as JSON.
type restoredKey struct {
	Key      string         `json:"key"`
	Revision shard.Revision `json:"revision"`
	Current  shard.Revision `json:"current_revision"`
	Restored bool           `json:"restored"`
	LeftOut  string         `json:"left_out,omitempty"`
}

func (k restoredKey) outcome() string {
	if k.LeftOut != "" {
		return "no: " + k.LeftOut
	}
	return output.YesNo(k.Restored)
}

func debugRestoreCommand(cc *cli.Context) *cobra.Command {
	var store string
	var keys []string
	var dryRun *bool
	var yes bool
	cmd := &cobra.Command{
		Use:   "restore --store DIR",
		Short: "Write back keys lost in a recovery or replica rebuild (not for backups)",
		Long: "Write back keys that were lost in a recovery. After `kiloraft debug recover` makes one replica a " +
			"shard's only voter, any other replicas that later reappear are deleted. Before a node deletes such a " +
			"replica, it saves a copy of its entire store in the set-aside/N directory.\n\n" +
			"This command compares each key in the copy with the cluster, and writes the key if the copy's value " +
			"is newer. It never overwrites a value written after the recovery. However, keys deleted after the " +
			"recovery reappear, and deletions recorded only in the copy are not applied, so review the output of " +
			"--dry-run first. Unless you select keys with --key, the command asks for confirmation.\n\n" +
			"Restored keys keep their leases. If a lease no longer exists in the cluster, the key's full TTL " +
			"starts again. Lock and session keys are written only if you select them with --key. If neither the " +
			"copy nor the cluster contains a key's lease, the key can be written only after you run `kiloraft " +
			"lease grant TTL --id ID`.\n\n" +
			"A node also saves a copy before it rebuilds a replica that differs from the majority, because the " +
			"majority may be wrong. Keys with two different values at the same revision are listed, but are " +
			"written only if you select them with --key. Always pass --dry-run or --key for this kind of copy. " +
			"Otherwise, keys deleted since the copy was made reappear.\n\n" +
			"Run the command on the copies from every node. Then delete the copies, because each takes as much " +
			"space as the original store did. You can delete them while the nodes are running.\n\n" +
			"The --store flag also accepts the data directory of a `kiloraft etcd` member. A member that missed " +
			"the recovery or was left behind by --force-new-cluster has no set-aside copy. Stop the member first; " +
			"the command then reads its store without modifying it.\n\n" +
			"To restore from a backup, use `kiloraft restore` instead.",
		Example: `  kiloraft debug restore --store ./n2/set-aside/1 --dry-run
  kiloraft debug restore --store ./n2/set-aside/1`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if store == "" {
				return cli.Usagef("--store is missing: set it to the set-aside/N directory in a node's store")
			}
			storeKeys, err := readStoreKeys(cc, cmd, store)
			if err != nil {
				return err
			}
			return restore(cmd.Context(), cc, store, storeKeys, keys, *dryRun, yes)
		},
	}
	cmd.Flags().Var(cc.PathFlag(&store), "store",
		"`DIR` to read keys from: the set-aside/N directory in a node's store, or a member's --data-dir")
	cc.AddStoreKeyFlag(cmd, storeKeyUsage)
	cmd.Flags().StringArrayVar(&keys, "key", nil,
		"write back only this `KEY`, even if the cluster holds a different value at the same revision; can be repeated")
	dryRun = cli.AddDryRunFlag(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

func restore(
	ctx context.Context, cc *cli.Context, dir string, storeKeys encryption.Keys, keys []string, dryRun, yes bool,
) (err error) {
	only := make([][]byte, len(keys))
	for i, text := range keys {
		if only[i], err = cli.ParseKey(text); err != nil {
			return err
		}
	}
	t, err := cc.Target()
	if err != nil {
		return err
	}
	if state, _ := datadir.Dir(dir).Inspect(); state == datadir.Kiloraft {
		var temporary bool
		if dir, temporary, err = findMembersCopy(ctx, cc, datadir.Dir(dir).Store(), storeKeys); err != nil {
			return err
		}
		if temporary {
			defer os.RemoveAll(dir)
		}
	}
	copied, err := recovery.OpenSetAside(dir, storeKeys...)
	if err != nil {
		return err
	}
	defer copied.Close()
	job, err := prepareRestore(ctx, cc, copied)
	if err != nil {
		return err
	}
	job.Only = only
	t.ForBackup = true
	c, err := cc.OpenClient(ctx, t)
	if err != nil {
		return &cli.OperationError{Operation: "restore", Err: err}
	}
	defer c.Close()
	asks := !dryRun && !yes && len(only) == 0
	r, err := runRestore(ctx, cc, job, c, dryRun || asks)
	if err == nil && asks && len(r.Newer) > 0 {
		if err = confirmRestore(ctx, cc, &r); err == nil {
			r, err = runRestore(ctx, cc, job, c, false)
		}
	}
	if err != nil {
		return err
	}
	r.DryRun = dryRun
	if job.Compared < uint64(len(only)) {
		cc.PrintMessage("warning: the copy contains only %d of the %d keys passed to --key", job.Compared, len(only))
	}
	return cc.Print(r, func(w io.Writer) error { return writeRestored(w, &r) })
}

func runRestore(
	ctx context.Context, cc *cli.Context, job *recovery.Restore, c recovery.Client, dryRun bool,
) (restoreRecord, error) {
	if err := job.Run(ctx, c, cc.Global.Timeout, dryRun); err != nil {
		return restoreRecord{}, fmt.Errorf("%w; compared %s before the failure; it is safe to run the command again",
			err, words.Plural(job.Compared, "key"))
	}
	return restoreRecord{
		Compared:  job.Compared,
		Newer:     output.ConvertAll(job.Newer, func(k recovery.NewerKey) restoredKey { return restoredKey(k) }),
		Differing: output.ConvertAll(job.Differing, newDifferingKey),
	}, nil
}

// confirmRestore shows the result of a dry run, and fails unless the user wants its keys.
func confirmRestore(ctx context.Context, cc *cli.Context, found *restoreRecord) error {
	if err := writeRestored(cc.Stderr, found); err != nil {
		return err
	}
	fmt.Fprintf(cc.Stderr, "\n%s\n\n", output.Wrap("WARNING: A key that is missing from the cluster may have been "+
		"deleted on purpose since the copy was made. It will reappear.", cli.HelpWidth))
	if !cc.Confirmed(ctx, "restore", "to write the keys that are newer in the copy") {
		return errors.New("nothing was done: it was not confirmed; select keys with --key, or pass --yes to write all")
	}
	return nil
}

// findMembersCopy returns the folder of the copy that a member's store stands for.
func findMembersCopy(
	ctx context.Context, cc *cli.Context, store string, keys encryption.Keys,
) (dir string, temporary bool, err error) {
	if dir, err = copyLeftStore(ctx, cc, store, keys); dir != "" || (err != nil && !errors.Is(err, storage.ErrLocked)) {
		return dir, true, err
	}
	parent := filepath.Join(store, "set-aside")
	switch copies, _ := os.ReadDir(parent); len(copies) {
	case 0:
		return "", false, cmp.Or(err, fmt.Errorf("nothing to restore: %s was not left behind by a recovery and has "+
			"no set-aside copy", store))
	case 1:
		return filepath.Join(parent, copies[0].Name()), false, nil
	}
	return "", false, fmt.Errorf("%s has several copies; run the command with --store set to each one", parent)
}

// copyLeftStore sets a stopped store aside if the cluster's meta shard was recovered without it, or else returns "".
func copyLeftStore(ctx context.Context, cc *cli.Context, store string, keys encryption.Keys) (dir string, err error) {
	o, err := recovery.OpenOffline(store, keys...)
	if err != nil {
		return "", err
	}
	defer o.Close()
	own, err := o.PlanRecovery(nil)
	if err != nil || len(own) == 0 || own[0].Before.ID != shard.MetaID {
		return "", err
	}
	var info *kiloraftpb.InfoResponse
	err = cc.WithCluster(ctx, func(ctx context.Context, c *connection.Conn) (err error) {
		info, err = connection.CallCluster(ctx, c, kiloraftpb.ClusterClient.Info, &kiloraftpb.InfoRequest{})
		return err
	})
	if err != nil || info.GetMeta().GetEpoch().GetConfVersion() < own[0].Before.Epoch.ConfVersion+shard.RecoveryJump {
		return "", err
	}
	return o.SetAside()
}

// prepareRestore returns the restore of a copy into the cluster of --endpoints.
func prepareRestore(ctx context.Context, cc *cli.Context, copied *recovery.Offline) (job *recovery.Restore, err error) {
	err = cc.WithCluster(ctx, func(ctx context.Context, c *connection.Conn) error {
		info, err := connection.CallCluster(ctx, c, kiloraftpb.ClusterClient.Info, &kiloraftpb.InfoRequest{})
		if err == nil {
			job, err = recovery.NewRestore(copied, info)
		}
		return err
	})
	if r, ok := errors.AsType[*recovery.Refusal](err); ok && r.Rule == recovery.OtherCluster {
		err = fmt.Errorf("%w, but --endpoints points to a different cluster", err)
	}
	return job, err
}

func writeRestored(w io.Writer, r *restoreRecord) error {
	var rows [][]string
	restored := uint64(0)
	for _, k := range r.Newer {
		current := "–"
		if k.Current != 0 {
			current = output.Decimal(uint64(k.Current))
		}
		if k.Restored {
			restored++
		}
		rows = append(rows, []string{k.Key, output.Decimal(uint64(k.Revision)), current, k.outcome()})
	}
	if len(rows) > 0 {
		if err := output.WriteTable(w, []string{"KEY", "REVISION IN THE COPY", "IN THE CLUSTER", "RESTORED"}, rows); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintf(w, "%s compared, %s newer in the copy, %s restored\n", words.Plural(r.Compared, "key"), words.Count(len(rows)), words.Count(restored))
	if err != nil || len(r.Differing) == 0 {
		return err
	}
	return writeDiffering(w, r.Differing)
}
