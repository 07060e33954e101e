package cli

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
)

// DefaultEndpoint is where a node listens, and commands look for one, without a flag.
const DefaultEndpoint = "127.0.0.1:7400"

func init() { cobra.EnableCommandSorting = false } // help has the order in which commands are given

// Run executes a command line, which names one of commands, and returns the exit code.
func (cc *Context) Run(ctx context.Context, commands []*cobra.Command, args []string) int {
	cc.interrupt = ctx.Done()
	root := cc.rootCommand(commands)
	root.SetArgs(allowDashes(root, args))
	cmd, err := root.ExecuteContextC(ctx)
	return cc.finish(cmd, err)
}

func (cc *Context) rootCommand(commands []*cobra.Command) *cobra.Command {
	root := &cobra.Command{
		Use:   "kiloraft",
		Short: "A sharded, strongly consistent, ordered key-value store",
		Long:  "Kiloraft is a sharded, strongly consistent, ordered key-value store.",
		Example: `  kiloraft demo --shards 1
  kiloraft kv put hello world`,
		Args: refuseUnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },

		Annotations:       map[string]string{groupAnnotation: "true"},
		Version:           cc.Build.Line(), // for --version
		SilenceErrors:     true,
		SilenceUsage:      true,
		PersistentPreRunE: cc.prepare,
	}
	root.SetIn(cc.Stdin)
	root.SetOut(cc.Stdout)
	root.SetErr(cc.Stderr)
	root.SetFlagErrorFunc(explainFlagError)
	root.SetHelpFunc(cc.help)
	root.SetVersionTemplate("{{.Version}}\n")
	root.CompletionOptions.HiddenDefaultCmd = true

	flags := root.PersistentFlags()
	flags.Var(WordFlag(&cc.Global.context), contextFlag,
		"use the connection flags that \"kiloraft context save\" has stored as `NAME`")
	flags.StringSliceVar(&cc.Global.Endpoints, "endpoints", []string{DefaultEndpoint},
		"comma-separated node `ADDRESSES`, each as host:port")
	flags.Lookup("endpoints").DefValue = DefaultEndpoint // without brackets
	flags.Var(cc.PathFlag(&cc.Global.CertsDir), "certs-dir",
		"`DIR` containing the TLS certificates; if unset, connections use plaintext and are limited to loopback "+
			"addresses")
	flags.Var(WordFlag(&cc.Global.client), "client",
		"`NAME` of the client certificate to use if --certs-dir contains more than one")
	cc.addUserFlags(flags)
	cc.Format = "table"
	flags.VarP(&ChoiceFlag{Value: &cc.Format, Choices: []string{"table", "json"}}, "output", "o", "output `FORMAT`: table or json")
	flags.DurationVar(&cc.Global.Timeout, "timeout", 10*time.Second,
		"fail if the cluster does not respond within `DURATION`")

	root.AddCommand(commands...)
	readFlagsAsTyped(root)
	return root
}

// prepare runs before every command. It sets flags from the environment, --context and --config, then checks
// the flags of all commands. It rejects a command that would ignore KILORAFT_DRY_RUN.
func (cc *Context) prepare(cmd *cobra.Command, _ []string) error {
	if err := cc.RejectDryRun(); err != nil && !allowsDryRun(cmd) {
		return err
	}
	if cmd.Flags().Changed("timeout") {
		cc.Global.waitLimit = cc.Global.Timeout
	}
	if err := cc.setFlagsFromEnv(cmd); err != nil {
		return err
	}
	if err := cc.setFlagsFromContext(cmd); err != nil {
		return err
	}
	if err := cc.setFlagsFromFile(cmd); err != nil {
		return err
	}
	if cc.Global.Timeout <= 0 {
		return Usagef("--timeout: must be more than 0, not %v", cc.Global.Timeout)
	}
	return nil
}

// groupAnnotation is the annotation of a command that does nothing but hold subcommands.
const groupAnnotation = "group"

// Group returns a command that only has subcommands.
func Group(use, short string, commands ...*cobra.Command) *cobra.Command {
	names := output.ConvertAll(commands, (*cobra.Command).Name)
	group := &cobra.Command{Use: use, Short: short, Long: short + ".", Args: refuseUnknownCommand,
		RunE: func(*cobra.Command, []string) error {
			return Usagef("a subcommand is missing: %s", words.Join(names, "or"))
		}}
	group.Annotations = map[string]string{groupAnnotation: "true"}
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
		if len(near) == 1 && len(args) > 1 {
			near[0] = withSubcommand(cmd, near[0], args[1])
		}
		return Usagef("there is no command %q; did you mean %s?", args[0], strings.Join(near, " or "))
	}
	return Usagef("there is no command %q", args[0])
}

// withSubcommand appends to the name of a group below cmd the one command in it that next may mean, if there is one.
func withSubcommand(cmd *cobra.Command, group, next string) string {
	for _, c := range cmd.Commands() {
		if c.Name() != group {
			continue
		}
		if near := similarCommands(c, next); len(near) == 1 && !strings.Contains(near[0], " ") {
			return group + " " + near[0]
		}
	}
	return group
}

// PrefixAnnotation is the annotation of a command that has --prefix in etcdctl only. It names the command to use.
const PrefixAnnotation = "prefix"

// explainFlagError returns the error of the flag parser as a usage error.
func explainFlagError(cmd *cobra.Command, err error) error {
	if other := cmd.Annotations[PrefixAnnotation]; other != "" && unknownFlag(err) == "prefix" {
		return Usagef("%v; did you mean %s --prefix?", err, other)
	}
	if hint := etcdctlHints[unknownFlag(err)]; hint != "" && connects(cmd) {
		return Usagef("%v; %s", err, hint)
	}
	return flagSyntaxError(err)
}

const (
	outputHint       = "did you mean -o json?"
	certificatesHint = "put the certificates into a directory, and pass --certs-dir"
)

// etcdctlHints has flags of etcdctl that users type out of habit, and what to use in their place.
var etcdctlHints = map[string]string{
	"w": outputHint, "write-out": outputHint, "cacert": certificatesHint, "cert": certificatesHint, "key": certificatesHint,
	"count-only": "to count keys, run `kiloraft usage PREFIX`", "command-timeout": "did you mean --timeout?",
}

// unknownFlag returns the name of the flag that a command lacks, or "" if err is about something else.
func unknownFlag(err error) string {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		return unknown.GetSpecifiedName()
	}
	return ""
}

// commandSynonyms has names that other programs give to commands of this one.
var commandSynonyms = map[string][]string{
	"delete": deleting, "remove": deleting, "rm": deleting, "set": {"put"}, "write": {"put"}, "read": {"get"},
	"ls": {"list", "scan"}, "list": {"scan"}, "range": {"scan"}, "describe": {"show"}, "info": {"show"}, "get": {"show"}, "show": {"get"},
	"health": {"status"}, "serve": {"start"}, "server": {"start"}, "run": {"start", "run"}, "benchmark": {"bench"},
	"start": {"run"}, "save": {"run"}, "snapshot": {"backup"}, "quota": {"limit"}, "quotas": {"limit"},
	"member": {"node"}, "members": {"node"},
}

var deleting = []string{"del", "delete", "decommission"}

// similarCommands returns the commands below cmd that a user may have meant: those with this name in a
// group, those with a synonym of it, or those with nearly this name. A command of the root with this name counts too.
func similarCommands(cmd *cobra.Command, name string) []string {
	candidates := [][]string{{name}, commandSynonyms[name]}
	if slices.Contains(commandSynonyms[name], name) { // it is no likelier than its synonyms
		candidates = candidates[1:]
	}
	for _, wanted := range candidates {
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
	if other, _, _ := cmd.Root().Find([]string{name}); other != nil && other.HasParent() {
		return []string{other.CommandPath()}
	}
	cmd.SuggestionsMinimumDistance = 2
	return cmd.SuggestionsFor(name)
}
