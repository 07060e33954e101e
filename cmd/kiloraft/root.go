package main

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

const defaultEndpoint = "127.0.0.1:7400"

func init() { cobra.EnableCommandSorting = false } // help has the order of commands()

// run executes a command line and returns the exit code.
func (a *app) run(ctx context.Context, args []string) int {
	root := a.rootCommand()
	root.SetArgs(allowDashes(root, args))
	cmd, err := root.ExecuteContextC(ctx)
	return a.finish(cmd, err)
}

// commands returns all commands, in the order in which help lists them.
func (a *app) commands() []*cobra.Command {
	return []*cobra.Command{
		a.demoCommand(),
		a.startCommand(),
		a.initCommand(),
		commandGroup("kv", "Read and write keys",
			a.kvPutCommand(), a.kvGetCommand(), a.kvDelCommand(), a.kvCasCommand(), a.kvScanCommand(), a.kvDelRangeCommand()),
		a.txnCommand(),
		a.watchCommand(),
		commandGroup("lease", "Grant, keep alive and revoke leases on keys",
			a.leaseGrantCommand(), a.leaseRevokeCommand(), a.leaseKeepAliveCommand(), a.leaseListCommand(), a.leaseShowCommand()),
		a.statusCommand(),
		a.doctorCommand(),
		a.topCommand(),
		commandGroup("node", "List, drain and decommission nodes",
			a.nodeListCommand(), a.nodeShowCommand(), a.nodeDrainCommand(), a.nodeDecommissionCommand()),
		commandGroup("shard", "List and split shards, move their replicas and leaders",
			a.shardListCommand(), a.shardShowCommand(), a.shardSplitCommand(), a.shardMoveCommand(), a.shardAddReplicaCommand(),
			a.shardRemoveReplicaCommand(), a.shardTransferLeaderCommand(), a.shardScatterCommand()),
		commandGroup("ops", "List and cancel operations on shards and nodes",
			a.opsListCommand(), a.opsShowCommand(), a.opsCancelCommand()),
		commandGroup("placement", "Pause, resume and explain automatic placement",
			a.placementPauseCommand(), a.placementResumeCommand(), a.placementExplainCommand()),
		commandGroup("settings", "List and change the cluster's settings",
			a.settingsListCommand(), a.settingsGetCommand(), a.settingsSetCommand()),
		commandGroup("upgrade", "Show and finalize an upgrade of the cluster", a.upgradeStatusCommand(), a.upgradeFinalizeCommand()),
		commandGroup("import", "Copy the data of another store", a.importEtcdCommand()),
		a.benchCommand(),
		commandGroup("cert", "Create certificates for mutual TLS",
			a.certCreateCACommand(), a.certCreateNodeCommand(), a.certCreateClientCommand()),
		commandGroup("debug", "Inspect keys, compare replicas, recover lost shards",
			a.debugKeyCommand(), a.debugRecoverCommand(), a.debugAcceptLossCommand(), a.debugRestoreCommand(), a.debugCheckCommand()),
		a.versionCommand(),
	}
}

func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "kiloraft",
		Short: "A sharded, strongly consistent, ordered key-value store",
		Long:  "Kiloraft is a sharded, strongly consistent, ordered key-value store.",
		Example: `  kiloraft demo
  kiloraft kv put hello world`,
		Args: refuseUnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },

		Version:           versionLine(), // for --version
		SilenceErrors:     true,
		SilenceUsage:      true,
		PersistentPreRunE: a.prepare,
	}
	root.SetIn(a.stdin)
	root.SetOut(a.stdout)
	root.SetErr(a.stderr)
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return flagSyntaxError(err) })
	root.SetHelpFunc(a.help)
	root.SetVersionTemplate("{{.Version}}\n")
	root.CompletionOptions.HiddenDefaultCmd = true

	flags := root.PersistentFlags()
	flags.StringSliceVar(&a.global.endpoints, "endpoints", []string{defaultEndpoint}, "`ADDRESSES` of one or more nodes: host:port,host:port,...")
	flags.Lookup("endpoints").DefValue = defaultEndpoint // without brackets
	flags.Var(a.pathFlag(&a.global.certsDir), "certs-dir", "`DIR` with the certificates for TLS; without it, connect in plaintext, to loopback addresses only")
	flags.Var(wordFlag(&a.global.client), "client", "`NAME` of the client certificate to use, if --certs-dir has several")
	a.global.output = "table"
	flags.VarP(&choiceFlag{value: &a.global.output, choices: []string{"table", "json"}}, "output", "o", "output `FORMAT`: table or json")
	flags.DurationVar(&a.global.timeout, "timeout", 10*time.Second, "give up if the cluster does not answer for `DURATION`")

	root.AddCommand(a.commands()...)
	readFlagsAsTyped(root)
	return root
}

// prepare runs before every command. It sets flags from the environment, then checks the
// flags of all commands.
func (a *app) prepare(cmd *cobra.Command, _ []string) error {
	if cmd.Flags().Changed("timeout") {
		a.global.waitLimit = a.global.timeout
	}
	if err := a.setFlagsFromEnv(cmd); err != nil {
		return err
	}
	if a.global.timeout <= 0 {
		return usagef("--timeout: it is %v and must be more than 0", a.global.timeout)
	}
	return nil
}

// commandGroup returns a command that only has subcommands.
func commandGroup(use, short string, commands ...*cobra.Command) *cobra.Command {
	names := make([]string, len(commands))
	for i, c := range commands {
		names[i] = c.Name()
	}
	group := &cobra.Command{Use: use, Short: short, Long: short + ".", Args: refuseUnknownCommand,
		RunE: func(*cobra.Command, []string) error { return usagef("a subcommand is missing: %s", joinChoices(names)) }}
	group.AddCommand(commands...)
	group.Example = firstExamples(commands, 2)
	return group
}

// firstExamples returns the first example of each of the first n commands that have one.
func firstExamples(commands []*cobra.Command, n int) string {
	var lines []string
	for _, c := range commands {
		if first, _, _ := strings.Cut(c.Example, "\n"); first != "" && len(lines) < n {
			lines = append(lines, first)
		}
	}
	return strings.Join(lines, "\n")
}

// refuseUnknownCommand is the argument check of commands that only have subcommands: an
// argument that is left is not the name of one.
func refuseUnknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if near := similarCommands(cmd, args[0]); len(near) > 0 {
		return usagef("there is no command %q; did you mean %s?", args[0], strings.Join(near, " or "))
	}
	return usagef("there is no command %q", args[0])
}

// commandSynonyms has names that other programs give to commands of this one.
var commandSynonyms = map[string][]string{
	"delete": {"del", "decommission"}, "remove": {"del", "decommission"}, "rm": {"del", "decommission"}, "set": {"put"}, "write": {"put"}, "read": {"get"},
	"ls": {"list", "scan"}, "list": {"scan"}, "range": {"scan"}, "describe": {"show"}, "info": {"show"}, "get": {"show"}, "show": {"get"},
	"health": {"status"}, "serve": {"start"}, "server": {"start"}, "run": {"start"}, "benchmark": {"bench"},
}

// similarCommands returns the commands below cmd that a user may have meant: those with this name in a
// group, those with a synonym of it, or those with nearly this name.
func similarCommands(cmd *cobra.Command, name string) []string {
	for _, wanted := range [][]string{{name}, commandSynonyms[name]} {
		var names []string
		for _, c := range cmd.Commands() {
			if slices.Contains(wanted, c.Name()) {
				names = append(names, c.Name())
			}
			for _, sub := range c.Commands() {
				if slices.Contains(wanted, sub.Name()) {
					names = append(names, c.Name()+" "+sub.Name())
				}
			}
		}
		if len(names) > 0 {
			return names
		}
	}
	cmd.SuggestionsMinimumDistance = 2
	return cmd.SuggestionsFor(name)
}

// programName returns the name by which the user called this program, for commands to copy.
func programName() string {
	if len(os.Args) > 0 && strings.Contains(os.Args[0], "/") {
		return os.Args[0]
	}
	return "kiloraft"
}
