package main

//lint:file-ignore SA1019 This file keeps a deprecated flag.

// In release f564b88 a start founded a cluster, and every flag had a variable. Scripts of that time must not do something else
// without a word.

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/server"
)

const (
	dryRunFlag         = "dry-run"
	dryRunVariableHelp = "The deprecated KILORAFT_DRY_RUN sets --dry-run."
)

// reportDeprecatedVariables says when a variable has made a dry run, and warns of the variables that are set and ignored.
// KILORAFT_DRY_RUN is obeyed because ignoring it would turn a rehearsal into a change.
func (a *app) reportDeprecatedVariables(cmd *cobra.Command) {
	if on, _ := cmd.Flags().GetBool(dryRunFlag); on && slices.Contains(a.flagsFromEnv, dryRunFlag) {
		fmt.Fprintf(a.stderr, "kiloraft: this is a dry run and changes nothing, because %s is set; that variable is deprecated, give --dry-run\n", envName(dryRunFlag))
	}
	if !cmd.HasParent() { // it only prints help
		return
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Changed || f.Name == "help" || hasVariable(cmd, f.Name) {
			return
		}
		if f.Name == "endpoints" { // `import etcd` has its own, for etcd, and reads the variable for --into
			return
		}
		if a.variable(envName(f.Name)) != "" {
			fmt.Fprintf(a.stderr, "kiloraft: warning: %s is set and ignored; give --%s, or unset the variable\n", envName(f.Name), f.Name)
		}
	})
}

func addInitialShardsFlag(start *cobra.Command, c *server.Config) {
	start.Flags().IntVar(&c.InitialShards, "initial-shards", 0,
		"with an empty store and without --join, create a cluster of `N` shards, also after a disk was lost; run kiloraft init instead")
	groupFlags(start, "Deprecated", "initial-shards")
}

// checkInitialShards checks --initial-shards, and warns of it. It warns at every start, because the harm comes at a later one.
func (a *app) checkInitialShards(start *cobra.Command, c *server.Config) error {
	if !start.Flags().Changed("initial-shards") {
		return nil
	}
	if c.InitialShards < 1 || c.InitialShards > maxInitialShards {
		return usagef("--initial-shards: it is %d and must be between 1 and %d", c.InitialShards, maxInitialShards)
	}
	warning := "--initial-shards is deprecated: it creates a new, empty cluster whenever the store is empty, so a supervisor that restarts this node " +
		"after its disk was lost creates a second cluster; remove the flag, and create a cluster once with `kiloraft init --shards N`"
	if len(c.Join) > 0 {
		warning = "--initial-shards is deprecated, and has no effect with --join; remove it"
	}
	fmt.Fprintf(a.stderr, "kiloraft: warning: %s\n", a.nameVariables(warning))
	return nil
}
