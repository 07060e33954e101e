package main

import (
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// setFlagsFromEnv sets flags that are not on the command line from their environment variables.
// An empty variable counts as not set.
func (a *app) setFlagsFromEnv(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Changed || err != nil || !hasVariable(cmd, f.Name) {
			return
		}
		if text, ok := a.lookupEnv(envName(f.Name)); ok && text != "" {
			a.flagsFromEnv = append(a.flagsFromEnv, f.Name)
			if setErr := cmd.Flags().Set(f.Name, text); setErr != nil {
				err = flagSyntaxError(setErr)
			}
		}
	})
	if err != nil {
		return err
	}
	a.reportDeprecatedVariables(cmd)
	return nil
}

// hasVariable reports whether a flag of a command has an environment variable: the flags of all
// commands, which name the cluster and the output, and those of start. No variable selects what
// a command reads, writes or deletes: one that was left behind in a shell would do harm.
// --dry-run has its variable for the opposite reason; see deprecated.go.
func hasVariable(cmd *cobra.Command, flag string) bool {
	return flag != "help" && (cmd.Name() == "start" || flag == dryRunFlag || cmd.InheritedFlags().Lookup(flag) != nil)
}

// nameVariables adds to an error the variables that have set the flags in it.
func (a *app) nameVariables(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return r != '-' && !unicode.IsLetter(r) })
	for _, flag := range a.flagsFromEnv {
		if slices.Contains(words, "--"+flag) {
			text += fmt.Sprintf(" (--%s comes from %s)", flag, envName(flag))
		}
	}
	return text
}

// envName returns the environment variable of a flag: KILORAFT_SOME_FLAG for some-flag.
func envName(flag string) string {
	return "KILORAFT_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// argumentNames returns a check of the number of arguments. The first required ones must be
// there. Errors use the names.
func argumentNames(required int, names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) < required:
			return usagef("%s is missing", strings.Join(names[len(args):required], " and "))
		case len(args) > len(names):
			return usagef("%q is one argument too many", args[len(names)])
		}
		return nil
	}
}

// noArguments is the check of commands that take flags only.
var noArguments = argumentNames(0)

// parseID returns the ID in text, which is never 0. what and list are for the error: what the
// ID is of, like "a node", and the command that lists such IDs.
func parseID(text, what, list string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, usagef("%q is not %s ID; `kiloraft %s` shows them", text, what, list)
	}
	return id, nil
}

// addDryRunFlag adds --dry-run to a command.
func addDryRunFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("dry-run", false, "print what would be done, or why it is refused, and change nothing")
}

// checkAddress refuses an address that is not host:port.
func checkAddress(flag, address string) error {
	host, port, err := net.SplitHostPort(address)
	if err == nil && host == "" {
		return usagef("%s: %q has no host: it must be host:port", flag, address)
	}
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	if err != nil || port == "" {
		return usagef("%s: %q is not host:port", flag, address)
	}
	return nil
}

// isLoopback reports whether an address can only lead to this machine.
func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// choiceFlag is a flag whose value is one of a few words.
type choiceFlag struct {
	value   *string
	choices []string
}

func (f *choiceFlag) String() string {
	if f.value == nil {
		return ""
	}
	return *f.value
}
func (f *choiceFlag) Type() string { return "string" }
func (f *choiceFlag) Set(s string) error {
	if !slices.Contains(f.choices, s) {
		return usagef("must be %s", joinChoices(f.choices))
	}
	*f.value = s
	return nil
}

// joinChoices lists words: "list, show or cancel".
func joinChoices(words []string) string { return joinWords(words, "or") }

// joinWords lists words, with a conjunction before the last one.
func joinWords(words []string, conjunction string) string {
	last := len(words) - 1
	if last < 1 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:last], ", ") + " " + conjunction + " " + words[last]
}

// bytesFlag is a number of bytes, written with or without a unit: 512MiB, 2GB, 1024.
type bytesFlag int64

var byteUnits = []struct {
	suffix string
	factor float64
}{{"KiB", 1 << 10}, {"MiB", 1 << 20}, {"GiB", 1 << 30}, {"TiB", 1 << 40}, {"kB", 1e3}, {"MB", 1e6}, {"GB", 1e9}, {"TB", 1e12}, {"B", 1}, {"", 1}}

func (f *bytesFlag) String() string {
	for _, unit := range []struct {
		suffix string
		bytes  int64
	}{{"GiB", 1 << 30}, {"MiB", 1 << 20}} {
		if n := int64(*f); n >= unit.bytes && n%unit.bytes == 0 {
			return fmt.Sprintf("%d%s", n/unit.bytes, unit.suffix)
		}
	}
	return strconv.FormatInt(int64(*f), 10)
}

func (f *bytesFlag) Type() string { return "bytes" }

func (f *bytesFlag) Set(s string) error {
	for _, unit := range byteUnits {
		digits, ok := strings.CutSuffix(s, unit.suffix)
		if !ok {
			continue
		}
		v, err := strconv.ParseFloat(strings.TrimSpace(digits), 64)
		if err != nil || math.IsNaN(v) || v < 0 || v*unit.factor >= math.MaxInt64 {
			break
		}
		*f = bytesFlag(v * unit.factor)
		return nil
	}
	return fmt.Errorf("%q is not a number of bytes, like 512MiB or 2GiB", s)
}

// daysFlag is a duration that may be written in days, like 90d.
type daysFlag time.Duration

func (f *daysFlag) Type() string { return "duration" }

func (f *daysFlag) String() string {
	const day = 24 * time.Hour
	if v := time.Duration(*f); v >= day && v%day == 0 {
		return fmt.Sprintf("%dd", v/day)
	}
	return durationText(time.Duration(*f))
}

func (f *daysFlag) Set(s string) error {
	v, err := time.ParseDuration(s)
	if days, ok := strings.CutSuffix(s, "d"); ok {
		var n uint64
		n, err = strconv.ParseUint(days, 10, 16) // more days would overflow the duration
		v = time.Duration(n) * 24 * time.Hour
	}
	if err != nil || v <= 0 {
		return usagef("must be a duration, like 90d, 12h or 30m")
	}
	*f = daysFlag(v)
	return nil
}
