package commands

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/dropin"
	"github.com/kiloraft/kiloraft/meta/catalog"
)

var (
	quotedCommand = regexp.MustCompile("`(kiloraft|etcdctl) ([^`]*)`")
	flagInText    = regexp.MustCompile(`--([a-z][a-z-]+)`)
)

// etcdctlCommands has the commands of etcdctl that work on each kind of node.
var etcdctlCommands = map[string][]string{
	"start": {"compaction"}, "etcd": {"compaction", "member add", "member remove", "member update"},
}

// checkAdvice returns an error if a text names a command or a flag that does not exist for a kind of node.
func checkAdvice(root *cobra.Command, kind, text string) error {
	var named []*cobra.Command // a flag outside the backquotes may be one of theirs
	for _, m := range quotedCommand.FindAllStringSubmatch(text, -1) {
		if m[1] == "etcdctl" {
			if !slices.ContainsFunc(etcdctlCommands[kind], func(c string) bool { return strings.HasPrefix(m[2], c) }) {
				return fmt.Errorf("%s does not work", m[0])
			}
			continue
		}
		cmd, err := checkCommandLine(root, strings.Fields(m[2]))
		if err != nil {
			return fmt.Errorf("%s: %w", m[0], err)
		}
		named = append(named, cmd)
	}
	start, _, _ := root.Find([]string{"start"})
	for _, m := range flagInText.FindAllStringSubmatch(quotedCommand.ReplaceAllString(text, ""), -1) {
		_, etcdErr := dropin.Parse([]string{m[0] + "=true"}, nil)
		switch name := m[1]; {
		case slices.ContainsFunc(named, func(c *cobra.Command) bool { return c.LocalFlags().Lookup(name) != nil }):
		case name == "endpoints": // of doctor itself
		case kind == "start" && start.Flag(name) != nil:
		case kind == "etcd" && etcdErr == nil:
		default:
			return fmt.Errorf("`kiloraft %s` has no flag %s", kind, m[0])
		}
	}
	return nil
}

func checkCommandLine(root *cobra.Command, words []string) (*cobra.Command, error) {
	cmd, rest, err := root.Find(words)
	if err != nil {
		return nil, err
	}
	if cmd.HasSubCommands() && !slices.Equal(rest, []string{"--help"}) {
		return nil, fmt.Errorf("%q has no command %q", cmd.Name(), rest)
	}
	for _, m := range flagInText.FindAllStringSubmatch(strings.Join(rest, " "), -1) {
		if m[1] != "help" && cmd.Flag(m[1]) == nil {
			return nil, fmt.Errorf("there is no flag %s", m[0])
		}
	}
	if cmd.CommandPath() != "kiloraft settings set" {
		return cmd, nil
	}
	setting, err := catalog.FindSetting(rest[0])
	if err == nil && rest[1] != "VALUE" {
		_, err = setting.Parse(rest[1])
	}
	return cmd, err
}

func TestDoctorAdvisesOnlyWhatExists(t *testing.T) {
	cc := cli.New(clitest.Build, nil, io.Discard, io.Discard, func(string) (string, bool) { return "", false })
	all := All(cc, nil)
	cc.Run(t.Context(), all, []string{"--help"}) // gives them their root
	root := all[0].Root()
	advice, err := os.ReadFile("../../../../admin/doctor/testdata/advice.txt")
	if err != nil || len(advice) == 0 {
		t.Fatal("no advice: ", err)
	}
	for line := range strings.Lines(string(advice)) {
		kind, text, _ := strings.Cut(line, ": ")
		if err := checkAdvice(root, kind, text); err != nil {
			t.Errorf("%v, in %s", err, line)
		}
	}
	for _, wrong := range []string{
		"etcd: start it with --join", "start: set --auto-compaction-retention", "start: run `etcdctl member add`",
		"start: run `kiloraft node frob 3`", "etcd: run `kiloraft top --frob`", "etcd: `kiloraft settings set log.level loud`",
	} {
		if kind, text, _ := strings.Cut(wrong, ": "); checkAdvice(root, kind, text) == nil {
			t.Errorf("accepted %q", wrong)
		}
	}
}
