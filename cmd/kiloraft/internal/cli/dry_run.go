package cli

// Invariant: while KILORAFT_DRY_RUN is true, a command changes nothing unless --dry-run=false is on its command line.
//
// A command with --dry-run takes the variable as that flag. Any other command is rejected before it begins, unless it
// is marked as one that may run. So a new command is safe without doing anything.

import (
	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/internal/input"
)

const dryRunFlag = "dry-run"

// AddDryRunFlag adds --dry-run and its variable to a command.
func AddDryRunFlag(cmd *cobra.Command) *bool {
	dryRun := cmd.Flags().Bool(dryRunFlag, false,
		"show what the command would do, or why it would be rejected, without making changes")
	GiveVariables(cmd, dryRunFlag)
	return dryRun
}

// readOnlyAnnotation is the annotation of a command that ReadOnly has marked.
const readOnlyAnnotation = "read-only"

// ReadOnly marks a command that changes nothing, so that it runs while KILORAFT_DRY_RUN is true. If only some uses of
// the command change nothing, it calls Context.RejectDryRun for the others.
func ReadOnly(cmd *cobra.Command) *cobra.Command {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[readOnlyAnnotation] = "true"
	return cmd
}

// RejectDryRun returns a usage error if KILORAFT_DRY_RUN is true, or is no boolean. It precedes a change that has no
// preview.
func (cc *Context) RejectDryRun() error {
	name := EnvName(dryRunFlag)
	text, ok := cc.LookupEnv(name)
	if !ok || input.Clean(text) == "" {
		return nil
	}
	switch on, err := input.ParseBool(text); {
	case err != nil:
		return Usagef("%s %v, not %q", name, err, text)
	case on:
		return Usagef("%s is set, but this command makes changes and has no dry run; nothing was changed. "+
			"To run it, set %[1]s=false", name)
	}
	return nil
}

// allowsDryRun reports whether a command may begin while KILORAFT_DRY_RUN is true.
func allowsDryRun(cmd *cobra.Command) bool {
	previews := cmd.Flags().Lookup(dryRunFlag) != nil && hasVariable(cmd, dryRunFlag)
	return previews || cmd.Annotations[readOnlyAnnotation] != "" || onlyHelps(cmd)
}
