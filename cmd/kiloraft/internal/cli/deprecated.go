package cli

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	dryRunFlag         = "dry-run"
	dryRunVariableHelp = "The deprecated environment variable KILORAFT_DRY_RUN sets --dry-run."
)

// reportDeprecatedVariables says when a variable has made a dry run, and warns of the variables that are set and ignored.
// KILORAFT_DRY_RUN is obeyed because ignoring it would turn a rehearsal into a change.
func (cc *Context) reportDeprecatedVariables(cmd *cobra.Command) {
	if on, _ := cmd.Flags().GetBool(dryRunFlag); on && slices.Contains(cc.flagsFromEnv, dryRunFlag) {
		fmt.Fprintf(cc.Stderr, "kiloraft: this is a dry run and changes nothing, because %s is set; "+
			"that variable is deprecated, so pass --dry-run instead\n", EnvName(dryRunFlag))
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
		if cc.Variable(EnvName(f.Name)) != "" {
			fmt.Fprintf(cc.Stderr, "kiloraft: warning: %s is set and ignored; pass --%s, or unset the variable\n",
				EnvName(f.Name), f.Name)
		}
	})
}
