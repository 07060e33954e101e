package commands

import (
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

//go:generate go test -count=1 -run ^TestManualHasAllFlags$ -update

var update = flag.Bool("update", false, "write the reference of flags into the manual")

func TestManualHasAllFlags(t *testing.T) {
	cc := cli.New(clitest.Build, nil, io.Discard, io.Discard, func(string) (string, bool) { return "", false })
	all := All(cc, nil)
	cc.Run(t.Context(), all, []string{"--help"}) // gives them their root
	want := "\n## All commands\n" + flagTable(all[0].Root().PersistentFlags()) + commandSections(all)
	clitest.CheckGenerated(t, "../../../../docs/using/flags.md", want, *update)
}

// commandSections leaves out the commands that only group others.
func commandSections(commands []*cobra.Command) (text string) {
	for _, c := range commands {
		if !c.IsAvailableCommand() {
			continue
		}
		c.Flags().SortFlags = false // the meaning of a flag may refer to the one before it
		flags := flagTable(c.LocalFlags())
		if flags != "" || !c.HasAvailableSubCommands() {
			name, usage := strings.TrimPrefix(c.CommandPath(), "kiloraft "), strings.TrimSuffix(c.UseLine(), " [flags]")
			text += fmt.Sprintf("\n## %s\n\n%s: `%s`\n%s", name, c.Short, usage, flags)
		}
		text += commandSections(c.Commands())
	}
	return text
}

func flagTable(flags *pflag.FlagSet) (rows string) {
	cell := strings.NewReplacer("|", `\|`, "<", `\<`, "*", `\*`).Replace
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		value, meaning := pflag.UnquoteUsage(f)
		name, preset := strings.TrimSpace("--"+f.Name+" "+value), f.DefValue
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if slices.Contains([]string{"false", "0", "0s", "[]"}, preset) {
			preset = ""
		}
		rows += fmt.Sprintf("| `%s` | %s | %s |\n", name, cell(preset), cell(meaning))
	})
	if rows == "" {
		return ""
	}
	return "\n| flag | default | meaning |\n|---|---|---|\n" + rows
}
