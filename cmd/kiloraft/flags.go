package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/internal/input"
)

// setFlagsFromEnv sets flags that are not on the command line from their environment variables.
// A variable that is empty or blank counts as not set. A flag gets the text as it is, and cleans it.
func (a *app) setFlagsFromEnv(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Changed || err != nil || !hasVariable(cmd, f.Name) {
			return
		}
		if text, ok := a.lookupEnv(envName(f.Name)); ok && input.Clean(text) != "" {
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

// variable returns the clean value of an environment variable; "" if it is not set.
func (a *app) variable(name string) string {
	text, _ := a.lookupEnv(name)
	return input.Clean(text)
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
	id, err := strconv.ParseUint(input.Digits(text), 10, 64)
	if err != nil || id == 0 {
		return 0, usagef("%q is not %s ID; `kiloraft %s` shows them", text, what, list)
	}
	return id, nil
}

// addDryRunFlag adds --dry-run to a command.
func addDryRunFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("dry-run", false, "print what would be done, or why it is refused, and change nothing")
}

// textFlag is a flag whose value is what read makes of its text.
type textFlag struct {
	value *string
	read  func(string) string
}

// wordFlag returns a flag that is neither a key nor a value, so that what surrounds its text does not count.
func wordFlag(value *string) *textFlag { return &textFlag{value, input.Clean} }

func (f *textFlag) String() string { return *f.value }
func (f *textFlag) Type() string   { return "string" }
func (f *textFlag) Set(s string) error {
	*f.value = f.read(s)
	return nil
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
	if s = strings.ToLower(input.Clean(s)); !slices.Contains(f.choices, s) {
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

// bytesFlag is a number of bytes; see input.ParseSize.
type bytesFlag int64

func (f *bytesFlag) String() string { return input.FormatSize(int64(*f)) }
func (f *bytesFlag) Type() string   { return "bytes" }

func (f *bytesFlag) Set(s string) error {
	n, err := input.ParseSize(s)
	if err != nil {
		return fmt.Errorf("%q is not a number of bytes, like 512MiB or 2GiB", s)
	}
	*f = bytesFlag(n)
	return nil
}

// daysFlag is a positive duration that is shown in days, like 90d.
type daysFlag time.Duration

func (f *daysFlag) String() string { return input.FormatDuration(time.Duration(*f)) }
func (f *daysFlag) Type() string   { return "duration" }

func (f *daysFlag) Set(s string) error {
	v, err := input.ParseDuration(s)
	if err != nil || v <= 0 {
		return usagef("must be a duration, like 90d, 12h or 30m")
	}
	*f = daysFlag(v)
	return nil
}
