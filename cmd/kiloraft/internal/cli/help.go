package cli

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
)

// headingAnnotation is the annotation of a flag with its heading in the help.
const headingAnnotation = "heading"

// GroupFlags puts flags of a command under a heading of their own in its help.
func GroupFlags(cmd *cobra.Command, heading string, names ...string) {
	for _, name := range names {
		if err := cmd.Flags().SetAnnotation(name, headingAnnotation, []string{heading}); err != nil {
			panic(err) // the command has no such flag
		}
	}
}

// ignoredAnnotation is the annotation of a command with the flags of all commands that it ignores.
const ignoredAnnotation = "ignored"

// IgnoreGlobalFlags leaves flags of all commands out of the help of a command that ignores them. "user" stands for all
// flags of the user, and "endpoints" includes --context.
func IgnoreGlobalFlags(cmd *cobra.Command, names ...string) {
	if slices.Contains(names, "user") {
		names = slices.Concat(names, userFlags)
	}
	if slices.Contains(names, "endpoints") {
		names = append(slices.Clip(names), contextFlag)
	}
	cmd.Annotations = map[string]string{ignoredAnnotation: strings.Join(names, " ")}
}

// HelpWidth is the length of the longest line of help. A narrow terminal gets shorter lines.
const HelpWidth = 100

// help prints the help of a command: what it does, examples, the usage, subcommands, and flags
// by purpose.
func (cc *Context) help(cmd *cobra.Command, _ []string) {
	var b strings.Builder
	width := HelpWidth
	if w := output.TerminalWidth(cmd.OutOrStdout()); w > 0 {
		width = min(width, w)
	}
	long := cmp.Or(cmd.Long, cmd.Short+".")
	fmt.Fprintf(&b, "%s\n", output.Wrap(strings.TrimSpace(long), width))
	if cmd.Example != "" {
		fmt.Fprintf(&b, "\nExamples:\n%s\n", foldCommands(cmd.Example, width))
	}
	usage := cmd.UseLine()
	switch {
	case cmd.HasAvailableSubCommands() && len(cmd.ValidArgs) > 0:
		usage += "\n  " + cmd.CommandPath() + " COMMAND"
	case cmd.HasAvailableSubCommands():
		usage = cmd.CommandPath() + " COMMAND"
	}
	fmt.Fprintf(&b, "\nUsage:\n  %s\n", usage)
	var commands []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			commands = append(commands, fmt.Sprintf("  %-*s %s", max(16, cmd.Commands()[0].NamePadding()), c.Name(), c.Short))
		}
	}
	if len(commands) > 0 {
		fmt.Fprintf(&b, "\nCommands:\n%s\n", strings.Join(commands, "\n"))
	}
	for _, g := range flagsByHeading(cmd) {
		fmt.Fprintf(&b, "\n%s:\n%s", g.heading, g.flags.FlagUsagesWrapped(width))
	}
	fmt.Fprintf(&b, "\n%s\n", output.Wrap(flagsWithVariables(cmd)+": --some-flag maps to KILORAFT_SOME_FLAG.", width))
	fmt.Fprint(cmd.OutOrStdout(), b.String())
}

// flagsWithVariables says which flags of a command have environment variables.
func flagsWithVariables(cmd *cobra.Command) string {
	if cmd.Name() == "start" {
		return "Every flag has an environment variable"
	}
	which := []string{"The flags of all commands"}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Annotations[variableAnnotation] != nil {
			which = append(which, "--"+f.Name)
		}
	})
	return words.Join(which, "and") + " have environment variables"
}

// flagValue matches the space between a flag and its value.
var flagValue = regexp.MustCompile(`( --[a-z-]+) ([^-])`)

// foldCommands breaks commands that are longer than a line of help, before a flag and as a shell takes
// them.
func foldCommands(text string, width int) string {
	const joint = "\x00"
	text = flagValue.ReplaceAllString(text, "$1"+joint+"$2")
	lines := strings.Split(strings.ReplaceAll(output.Fold(text, width-2, 6), joint, " "), "\n")
	for i := range lines[1:] {
		if strings.HasPrefix(lines[i+1], "      ") {
			lines[i] += " \\"
		}
	}
	return strings.Join(lines, "\n")
}

type flagGroup struct {
	heading string
	flags   *pflag.FlagSet
}

// flagsByHeading returns the flags of a command by heading. Headings are in the order of their
// first flags. The flags of all commands come last.
func flagsByHeading(cmd *cobra.Command) []flagGroup {
	var groups []flagGroup
	add := func(heading string, f *pflag.Flag) {
		i := slices.IndexFunc(groups, func(g flagGroup) bool { return g.heading == heading })
		if i < 0 {
			i = len(groups)
			set := pflag.NewFlagSet("", pflag.ContinueOnError)
			set.SortFlags = false
			groups = append(groups, flagGroup{heading, set})
		}
		shown := *f
		if f.Value.Type() == "bool" {
			shown.Value = struct{ pflag.Value }{f.Value} // hides IsBoolFlag, or pflag would append [=true|false]
		}
		groups[i].flags.AddFlag(&shown)
	}
	cmd.Flags().SortFlags = false
	local := cmd.LocalNonPersistentFlags()
	local.SortFlags = false
	local.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		heading := "Flags"
		if h := f.Annotations[headingAnnotation]; len(h) > 0 {
			heading = h[0]
		}
		add(heading, f)
	})
	all := cmd.InheritedFlags()
	if !cmd.HasParent() {
		all = cmd.PersistentFlags()
	}
	all.SortFlags = false
	ignored := strings.Fields(cmd.Annotations[ignoredAnnotation])
	all.VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(ignored, f.Name) {
			add("Flags of all commands", f)
		}
	})
	return groups
}

// KeyHelp ends the help of commands that take keys.
const KeyHelp = `

Specify keys as text. Use \xNN for an arbitrary byte and \\ for a backslash.`
