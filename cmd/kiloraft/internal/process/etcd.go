package process

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/dropin"
	"github.com/kiloraft/kiloraft/etcdapi"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/spool"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/storage"
)

func etcdCommand(cc *cli.Context, runServer func(context.Context, server.Config) error) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "etcd [FLAGS OF ETCD]",
		Short: "Run a node as a drop-in replacement for etcd",
		Long: "Run a node that accepts the flags, ETCD_* environment variables and --config-file of etcd 3.4 " +
			"through 3.7. The binary also runs in this mode if it is named etcd or is invoked through a link named " +
			"etcd.\n\n" +
			"Without flags, the command starts a single node on localhost:2379 and stores its data in " +
			"./default.etcd. Tuning flags for etcd are logged and ignored, and flags that Kiloraft cannot support " +
			"are rejected. The --memory, --locality, --audit-log and --store-key-file flags work as they do for " +
			"`kiloraft start`.\n\n" +
			"To create a standby cluster, start all members with --standby and empty data directories (see " +
			"`kiloraft standby`). The flag has no effect on an existing cluster.\n\n" +
			"With --check, the command lists everything that would be rejected or ignored, and estimates the disk " +
			"space and downtime needed to take over from etcd. The check makes no changes, so you can run it while " +
			"etcd is running.",
		Example: `  kiloraft etcd
  kiloraft etcd --name a --data-dir /var/lib/etcd --listen-client-urls http://127.0.0.1:2379`,
		DisableFlagParsing: true,
		PersistentPreRun:   func(*cobra.Command, []string) {}, // it has none of the flags of all commands
		RunE: func(cmd *cobra.Command, args []string) error {
			flags, err := dropin.Parse(args, cc.Environ())
			switch {
			case errors.Is(err, flag.ErrHelp):
				return cmd.Help()
			case err != nil:
				return cli.Usagef("%v", err)
			case flags.On("version"):
				_, err = fmt.Fprintf(cc.Stdout, "etcd Version: %s\nKiloraft Version: %s\nGo Version: %s\nGo OS/Arch: %s/%s\n",
					etcdapi.Version, cc.Build, runtime.Version(), runtime.GOOS, runtime.GOARCH)
				return err
			case flags.On("check"):
				if err := readOwnFlags(flags, &server.Config{Logger: cc.Logger("warn")}); err != nil {
					return err
				}
				findTempDir(string(flags.Dir()))
				return flags.Check(cmd.Context(), cc.Stdout)
			}
			if err := cc.RejectDryRun(); err != nil {
				return err
			}
			return runAsEtcd(cmd.Context(), cc, flags, runServer)
		},
	}
	cli.IgnoreGlobalFlags(cmd, "endpoints", "certs-dir", "client", "user", "output", "timeout")
	return cmd
}

func runAsEtcd(ctx context.Context, cc *cli.Context, flags *dropin.Flags,
	runServer func(context.Context, server.Config) error) error {
	log, flush, err := flags.Logger(cc.Stdout, cc.Stderr)
	if err != nil {
		return err
	}
	defer flush()
	findTempDir(string(flags.Dir()))
	node, err := flags.Translate(ctx, log)
	if err != nil {
		return err
	}
	defer node.Close()
	c := &node.Config
	c.Version, c.Logger = cc.Build.String(), log
	if err := readOwnFlags(flags, c); err != nil {
		return err
	}
	log.Info("starting Kiloraft in place of etcd", "version", c.Version, "name", c.Member.Name, "data-dir", flags.Dir())
	flags.LogIgnored(log)
	for _, text := range node.Warnings {
		log.Warn(text)
	}
	if err := node.Prepare(); err != nil {
		return err
	}
	c.Bound = func(address string) {
		if reach, err := node.SaveCommandFlags(address); err != nil {
			log.Warn("Kiloraft's commands will not find this member automatically", "err", err)
		} else {
			log.Info("Kiloraft's commands can connect to this member", "like", "kiloraft status "+reach)
		}
	}
	supervisor := findSystemd(cc, log)
	if supervisor.socket != "" {
		c.StartProgress = supervisor.memberProgress()
	}
	c.Ready = func(storage.Identity) {
		if err := node.Fulfil(); err != nil {
			log.Warn("failed to record this start; the next one will check the --initial-* flags again", "err", err)
		}
		log.Info("ready to serve client requests")
		supervisor.ready()
	}
	planMemory(ctx, cc, c, flags.Given("memory"), afterCollections)
	relaxTimers()
	switch err = runServer(ctx, *c); {
	case errors.Is(err, catalog.ErrRemoved):
		// Bitnami's image takes this sentence as its order to erase the data, and to join again.
		log.Warn("the member has been permanently removed from the cluster; to add it again, remove its data directory")
		return nil
	case ctx.Err() != nil && errors.Is(err, context.Canceled):
		return nil // a signal has stopped the node
	}
	return err
}

// findTempDir puts temporary files into the data directory if their usual folder cannot be written. etcd needs no such
// folder, so its containers and units may have none.
func findTempDir(dataDir string) {
	for _, dir := range []string{os.TempDir(), dataDir} {
		if f, err := spool.TempFile(dir); err == nil {
			_ = f.Close()
			_ = os.Setenv("TMPDIR", dir) // fails only for a NUL, which no path has
			return
		}
	}
}

// readOwnFlags reads those that `kiloraft start` has, too.
func readOwnFlags(flags *dropin.Flags, c *server.Config) (err error) {
	if c.Locality, err = parseLocality(c.Logger, flags.Localities...); err != nil {
		return cli.Usagef("--locality: %v", err)
	}
	if flags.Given("memory") {
		if c.MemoryBytes, err = input.ParseSize(flags.Text("memory")); err != nil || c.MemoryBytes < minMemory {
			return cli.Usagef("--memory must be a size of at least %s, like 2GiB", words.Size(minMemory))
		}
	}
	return nil
}
