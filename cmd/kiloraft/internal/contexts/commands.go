package contexts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/savedcontext"
	"github.com/kiloraft/kiloraft/shard"
)

// Command returns `context`.
func Command(cc *cli.Context) *cobra.Command {
	group := cli.Group("context", "Manage saved connections", saveCommand(cc), cli.ReadOnly(listCommand(cc)),
		deleteCommand(cc))
	refuseUnknown := group.Args
	group.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 && kubectlHints[args[0]] != "" {
			return cli.Usagef("there is no command %q; %s", args[0], kubectlHints[args[0]])
		}
		return refuseUnknown(cmd, args)
	}
	return group
}

const selectionHint = "no context is current, so pass --context NAME or set KILORAFT_CONTEXT"

// kubectlHints has commands that users type out of habit, and what to do in their place.
var kubectlHints = map[string]string{
	"use": selectionHint, "current": selectionHint, "show": "run `kiloraft context list` to see what each context has",
}

func saveCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "save NAME",
		Short: "Save the connection flags under a name",
		Long: "Connect to a cluster, and save its ID with --endpoints, --certs-dir, --client, --user and " +
			"--password-file. Other commands use these flags if you pass --context NAME or set KILORAFT_CONTEXT, and " +
			"fail if they reach a different cluster.\n\n" +
			"Passwords and keys are never saved, only their paths. An existing context is replaced. To change only " +
			"some of its flags, or to update its cluster ID after a restore, also pass --context NAME.",
		Example: `  kiloraft context save prod --endpoints n1.example.org:7400,n2.example.org:7400 --certs-dir ./certs
  kiloraft context save prod --context prod`,
		Args: cli.ArgumentNames(1, "NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			store, name, err := find(cc, args[0])
			if err != nil {
				return err
			}
			cc.AcceptAnyCluster()
			return cc.WithCluster(cmd.Context(), func(ctx context.Context, c *connection.Conn) error {
				saved, err := cc.CurrentContext(c.Target)
				if err != nil {
					return err
				}
				cluster, err := clusterOf(ctx, c)
				if err != nil {
					return err
				}
				if err := checkOneCluster(ctx, c.Target, cluster); err != nil {
					return err
				}
				saved.Name, saved.Cluster = name, cluster.String()
				return save(cc, store, saved)
			})
		},
	}
}

func clusterOf(ctx context.Context, c *connection.Conn) (shard.ClusterID, error) {
	info, err := connection.CallCluster(ctx, c, kiloraftpb.ClusterClient.Info, &kiloraftpb.InfoRequest{})
	switch {
	case err != nil:
		return shard.ClusterID{}, err
	case info.GetUninitialized() != nil:
		return shard.ClusterID{}, errors.New("the node belongs to no cluster yet; save the context once it does")
	}
	return api.ToClusterID(info.GetClusterId())
}

// endpointTimeout bounds how long an endpoint that is down delays `context save`.
const endpointTimeout = 2 * time.Second

// checkOneCluster fails if an endpoint belongs to another cluster. One that does not respond passes, because every
// command checks the cluster that it reaches.
func checkOneCluster(ctx context.Context, target connection.Target, cluster shard.ClusterID) error {
	var checks errgroup.Group
	for _, address := range target.Endpoints {
		one := target
		one.Endpoints, one.Timeout = []string{address}, endpointTimeout
		checks.Go(func() error {
			c, err := connection.Dial(one)
			if err != nil {
				return err
			}
			defer c.Close()
			if found, err := clusterOf(ctx, c); err == nil && found != cluster {
				return fmt.Errorf("the endpoints lead to two clusters: %s belongs to %v, and another to %v; "+
					"save one context for each cluster", address, found, cluster)
			}
			return nil
		})
	}
	return checks.Wait()
}

func save(cc *cli.Context, store savedcontext.Store, saved savedcontext.Context) error {
	before, err := store.Load(saved.Name)
	replacesCluster := err == nil && before.Cluster != saved.Cluster
	if err := store.Save(saved); err != nil {
		return err
	}
	if replacesCluster {
		cc.PrintMessage("kiloraft: context %q was for cluster %s before", saved.Name, before.Cluster)
	}
	if saved.User != "" && saved.PasswordFile == "" {
		cc.PrintMessage("kiloraft: the password was not saved; set KILORAFT_PASSWORD, or save the context with --password-file")
	}
	return cc.PrintLine(saved, "saved context %q for cluster %s", saved.Name, saved.Cluster)
}

func listCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the saved connections",
		Example: `  kiloraft context list
  kiloraft context list -o json`,
		Args: cli.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			store, err := cc.SavedContexts()
			if err != nil {
				return err
			}
			names, err := store.Names()
			if err != nil {
				return err
			}
			all := []savedcontext.Context{}
			for _, name := range names {
				if saved, err := store.Load(name); err != nil {
					cc.PrintMessage("kiloraft: warning: %v", err)
				} else {
					all = append(all, saved)
				}
			}
			return cc.Print(all, func(w io.Writer) error {
				head := []string{"NAME", "CLUSTER", "ENDPOINTS", "CERTS DIR", "CLIENT", "USER"}
				return output.WriteTable(w, head, output.ConvertAll(all, row))
			})
		},
	}
	ignoreConnection(cmd)
	return cmd
}

func row(c savedcontext.Context) []string {
	cells := []string{c.Name, c.Cluster, strings.Join(c.Endpoints, ","), c.CertsDir, c.Client, c.User}
	return output.ConvertAll(cells, func(cell string) string { return cmp.Or(shard.FormatUserKey([]byte(cell)), "–") })
}

// deletedRecord is the JSON output of `context delete`.
type deletedRecord struct {
	Name string `json:"name"`
}

func deleteCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a saved connection",
		Long:  "Delete a saved connection. The cluster, the certificates and the password file are not affected.",
		Example: `  kiloraft context delete prod
  kiloraft context delete prod -o json`,
		Args: cli.ArgumentNames(1, "NAME"),
		RunE: func(_ *cobra.Command, args []string) error {
			store, name, err := find(cc, args[0])
			if err != nil {
				return err
			}
			if err := store.Delete(name); errors.Is(err, savedcontext.ErrNotFound) {
				return cli.NotFoundf("%v", err)
			} else if err != nil {
				return err
			}
			return cc.PrintLine(deletedRecord{name}, "deleted context %q", name)
		},
	}
	ignoreConnection(cmd)
	return cmd
}

// find returns the user's store, and the name that an argument means.
func find(cc *cli.Context, argument string) (store savedcontext.Store, name string, err error) {
	if name, err = savedcontext.ParseName(argument); err != nil {
		return "", "", cli.Usagef("%v", err)
	}
	store, err = cc.SavedContexts()
	return store, name, err
}

func ignoreConnection(cmd *cobra.Command) {
	cli.IgnoreGlobalFlags(cmd, "endpoints", "certs-dir", "client", "user", "timeout")
}
