package debug

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
)

// restoreConcurrency is the number of keys that restore compares at the same time.
const restoreConcurrency = 64

// restoreRecord is the JSON output of restore.
type restoreRecord struct {
	Compared uint64        `json:"compared"` // keys in the copy
	Newer    []restoredKey `json:"newer"`    // those whose value in the copy is newer
	DryRun   bool          `json:"dry_run"`
}

// restoredKey is a key whose value in the copy is newer than the cluster's.
type restoredKey struct {
	Key      string         `json:"key"`
	Revision shard.Revision `json:"revision"`         // in the copy
	Current  shard.Revision `json:"current_revision"` // in the cluster, before; 0: the key had no value
	Restored bool           `json:"restored"`         // false: --dry-run, or somebody has just written the key
}

func debugRestoreCommand(cc *cli.Context) *cobra.Command {
	var store string
	var dryRun *bool
	cmd := &cobra.Command{
		Use:   "restore --store DIR",
		Short: "Write back what a recovery has removed",
		Long: "Write back what a recovery has removed. If `kiloraft debug recover` made one replica of a shard the only one, and the " +
			"others turn up after all, their nodes delete them. Before that a node sets its whole store aside: its folder " +
			"set-aside/N is a copy from that moment.\n\n" +
			"This command compares each key of the copy with the cluster, and writes the value if it is newer than the cluster's. " +
			"It overwrites nothing that was written after the recovery. A key that was deleted after the recovery comes back, and a " +
			"deletion that only the copy knows is not repeated: look at the list of --dry-run first. Keys with a lease are " +
			"left out: they belong to a program that may be gone.\n\n" +
			"Run it for the copies of all nodes. Then delete these folders, also while their nodes run: they take as much space as " +
			"the stores had.",
		Example: `  kiloraft debug restore --store ./n2/set-aside/1 --dry-run
  kiloraft debug restore --store ./n2/set-aside/1`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if store == "" {
				return cli.Usagef("--store is missing: the folder set-aside/N of a node's store")
			}
			return restore(cmd.Context(), cc, store, *dryRun)
		},
	}
	cmd.Flags().Var(cc.PathFlag(&store), "store", "`DIR` of the copy: the folder set-aside/N of a node's store")
	dryRun = cli.AddDryRunFlag(cmd)
	return cmd
}

func restore(ctx context.Context, cc *cli.Context, dir string, dryRun bool) error {
	t, err := cc.Target()
	if err != nil {
		return err
	}
	copied, err := server.OpenSetAside(dir)
	if err != nil {
		return err
	}
	defer copied.Close()
	if err := checkCluster(ctx, cc, copied); err != nil {
		return err
	}
	c, err := cc.OpenClient(ctx, t)
	if err != nil {
		return &cli.OperationError{Operation: "restore", Err: err}
	}
	defer c.Close()
	r := restoreRecord{Newer: []restoredKey{}, DryRun: dryRun}
	for start := []byte(nil); ; {
		rows, resume, err := copied.UserKeys(start)
		if err == nil {
			err = restoreRows(ctx, cc, c, rows, &r)
		}
		if err != nil {
			return fmt.Errorf("%w; %s were compared until then, and the command can be repeated", err, output.Plural(r.Compared, "key"))
		}
		if start = resume; resume == nil {
			break
		}
	}
	return cc.Print(r, func(w io.Writer) error { return writeRestored(w, &r) })
}

// checkCluster refuses a copy of another cluster: the revisions of two clusters cannot be compared.
func checkCluster(ctx context.Context, cc *cli.Context, copied *server.Offline) error {
	id, err := copied.Identity()
	if err != nil {
		return err
	}
	return cc.WithCluster(ctx, func(ctx context.Context, c *connection.Conn) error {
		r, err := connection.CallCluster(ctx, c, kiloraftpb.ClusterClient.Info, &kiloraftpb.InfoRequest{})
		if err != nil {
			return err
		}
		if other, err := api.ToClusterID(r.GetClusterId()); err != nil || other != id.Cluster {
			return fmt.Errorf("the copy is of cluster %v, and --endpoints leads to another one", id.Cluster)
		}
		return nil
	})
}

// restoreRows restores a page of the copy.
func restoreRows(ctx context.Context, cc *cli.Context, c *client.Client, rows []shard.Row, r *restoreRecord) error {
	found := make([]restoredKey, len(rows))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(restoreConcurrency)
	for i := range rows {
		group.Go(func() (err error) {
			ctx, cancel := cc.WithTimeout(ctx)
			defer cancel()
			found[i], err = restoreKey(ctx, c, &rows[i], r.DryRun)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	r.Compared += uint64(len(rows))
	for _, k := range found {
		if k.Revision != 0 {
			r.Newer = append(r.Newer, k)
		}
	}
	return nil
}

// restoreKey writes a key if its value in the copy is newer than the cluster's. Revisions have one
// order over the recovery. The condition protects a write of this moment.
func restoreKey(ctx context.Context, c *client.Client, row *shard.Row, dryRun bool) (k restoredKey, err error) {
	key := row.Key[1:]
	current, err := c.Get(ctx, key)
	if errors.Is(err, client.ErrNotFound) {
		current, err = client.KeyValue{}, nil
	}
	if err != nil || current.Revision >= row.Revision {
		return k, err
	}
	k = restoredKey{Key: shard.FormatUserKey(key), Revision: row.Revision, Current: current.Revision}
	if dryRun {
		return k, nil
	}
	condition := client.IfAbsent()
	if current.Revision != 0 {
		condition = client.IfRevision(current.Revision)
	}
	swap, err := c.CompareAndSwap(ctx, key, condition, row.Value)
	k.Restored = swap.Swapped
	return k, err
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
		rows = append(rows, []string{k.Key, output.Decimal(uint64(k.Revision)), current, output.YesNo(k.Restored)})
	}
	if len(rows) > 0 {
		if err := output.WriteTable(w, []string{"KEY", "REVISION IN THE COPY", "IN THE CLUSTER", "RESTORED"}, rows); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintf(w, "%s compared, %s newer in the copy, %s restored\n", output.Plural(r.Compared, "key"), output.Commas(uint64(len(rows))), output.Commas(restored))
	return err
}
