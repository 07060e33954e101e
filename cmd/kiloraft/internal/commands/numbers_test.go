package commands

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

// A flag counts as numeric by what it does, so that one with a type of its own is checked, too: it takes 2000, and no
// word.
func TestEveryFlagReadsNumbersAlike(t *testing.T) {
	cc := cli.New(clitest.Build, nil, io.Discard, io.Discard, func(string) (string, bool) { return "", false })
	all := All(cc, nil)
	cc.Run(t.Context(), all, []string{"--help"}) // gives them their root
	numeric := 0
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		for _, c := range cmd.Commands() {
			check(c)
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Set("word") == nil || f.Value.Set("2000") != nil {
				return
			}
			if f.Name == "lease" || strings.Contains(f.Usage, "hexadecimal") {
				return
			}
			numeric++
			checkNumericFlag(t, cmd, f)
		})
	}
	for _, cmd := range all {
		check(cmd)
	}
	if numeric < 40 {
		t.Errorf("only %d flags were checked", numeric)
	}
}

func checkNumericFlag(t *testing.T, cmd *cobra.Command, f *pflag.Flag) {
	read := func(text string) string {
		if err := f.Value.Set(text); err != nil {
			return "refused"
		}
		value := f.Value.String()
		return value[strings.LastIndexAny(value, "[,")+1:] // a list grows
	}
	forms := []string{"02000", "2_000", " 2000\r"}
	if !strings.HasSuffix(f.Value.Type(), "Slice") {
		forms = append(forms, "2,000")
	}
	// In a size k is 1024, and in a duration it is nothing.
	if read("1KiB") == "refused" && read("1h") == "refused" {
		forms = append(forms, "2k", "2e3")
	}
	if strings.Contains(f.Usage, "per second") {
		forms = append(forms, "2000/s")
	}
	want := read("2000")
	for _, text := range forms {
		if read("3000"); read(text) != want {
			t.Errorf("%s --%s %q is %s, want %s", cmd.CommandPath(), f.Name, text, read(text), want)
		}
	}
	if got := read("0x7d0"); got != "refused" {
		t.Errorf("%s --%s 0x7d0 is %s", cmd.CommandPath(), f.Name, got)
	}
}

func TestArgumentsReadNumbersAsFlagsDo(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{})
	for _, text := range []string{"02000", "2_000", "2,000", "2k", "2e3"} {
		r := clitest.Command{}.Run(t, "shard", "show", text, "--endpoints", address)
		r.Fails(t, cli.ExitFailed, "there is no shard 2000")
	}
	clitest.Command{}.Run(t, "shard", "add-replica", "2", "--to=-1").Fails(t, cli.ExitUsage, "must not be negative")
}
