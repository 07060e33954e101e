package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// setFlagsFromEnv sets flags that are not on the command line from their environment variables.
// A variable that is empty or blank counts as not set. A flag gets the text as it is, and cleans it.
func (cc *Context) setFlagsFromEnv(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Changed || err != nil || !hasVariable(cmd, f.Name) {
			return
		}
		if text, ok := cc.LookupEnv(EnvName(f.Name)); ok && input.Clean(text) != "" {
			cc.flagsFromEnv = append(cc.flagsFromEnv, f.Name)
			if setErr := cmd.Flags().Set(f.Name, text); setErr != nil {
				err = flagSyntaxError(setErr)
			}
		}
	})
	return err
}

// hasVariable reports whether a flag of a command has an environment variable: the flags of all
// commands, which name the cluster and the output, those of start, and those of GiveVariables. No variable
// selects the keys that a command reads, writes or deletes: one that was left behind in a shell would do harm.
func hasVariable(cmd *cobra.Command, flag string) bool {
	return flag != "help" && (cmd.Name() == "start" || cmd.InheritedFlags().Lookup(flag) != nil ||
		cmd.Flags().Lookup(flag).Annotations[variableAnnotation] != nil)
}

// variableAnnotation is the annotation of a flag that GiveVariables has named.
const variableAnnotation = "variable"

// GiveVariables gives environment variables to flags of a command: to those of a process that a supervisor runs,
// to those that say how to connect, and to every --dry-run. A command that ignored KILORAFT_DRY_RUN would turn a
// rehearsal into a change.
func GiveVariables(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		if err := cmd.Flags().SetAnnotation(name, variableAnnotation, []string{EnvName(name)}); err != nil {
			panic(err) // the command has no such flag
		}
	}
}

// suggestedCommand matches a command that an error offers.
var suggestedCommand = regexp.MustCompile("`kiloraft [^`]*`")

// NameVariables adds to an error the variables or lines of --config that have set the flags in it, but
// for those of a command that it offers.
func (cc *Context) NameVariables(text string) string {
	fields := strings.FieldsFunc(suggestedCommand.ReplaceAllString(text, ""), func(r rune) bool { return r != '-' && !unicode.IsLetter(r) })
	for _, flag := range cc.flagsFromEnv {
		if slices.Contains(fields, "--"+flag) {
			text += fmt.Sprintf(" (--%s comes from %s)", flag, EnvName(flag))
		}
	}
	for _, e := range cc.flagsFromFile {
		if slices.Contains(fields, "--"+e.flag) {
			text += fmt.Sprintf(" (--%s comes from %s, line %d)", e.flag, cc.configFile, e.line)
		}
	}
	return text
}

// EnvName returns the environment variable of a flag: KILORAFT_SOME_FLAG for some-flag.
func EnvName(flag string) string {
	return "KILORAFT_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// ArgumentNames returns a check of the number of arguments. The first required ones must be
// there. Errors use the names.
func ArgumentNames(required int, names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) < required:
			return Usagef("%s is missing", strings.Join(names[len(args):required], " and "))
		case len(args) > len(names):
			return Usagef("%q is one argument too many", args[len(names)])
		}
		return nil
	}
}

// NoArguments is the check of commands that take flags only.
var NoArguments = ArgumentNames(0)

// ParseID is syntax.ParseID for an argument or a flag.
func ParseID(text, what, list string) (uint64, error) {
	id, err := syntax.ParseID(text, what, list)
	if err != nil {
		return 0, Usagef("%v", err)
	}
	return id, nil
}

// AddLogLevelFlag adds --log-level to a command that runs until it is stopped.
func AddLogLevelFlag(cmd *cobra.Command, level *string) {
	*level = "info"
	cmd.Flags().Var(&ChoiceFlag{Value: level, Choices: []string{"debug", "info", "warn", "error"}}, "log-level",
		"minimum log `LEVEL`: debug, info, warn or error")
}

// AddLogFormatFlag adds --log-format to such a command.
func (cc *Context) AddLogFormatFlag(cmd *cobra.Command) {
	cc.LogFormat = "text"
	formats := &ChoiceFlag{Value: &cc.LogFormat, Choices: []string{"text", "json"}}
	cmd.Flags().Var(formats, "log-format", "log `FORMAT`: text or json (one object per line)")
}

// ParseRevision returns the revision in the text of a flag, which is never 0.
func ParseRevision(text string) (shard.Revision, error) {
	r, err := input.ParseCount(text)
	if err != nil || r == 0 || shard.Revision(r) > shard.MaxRevision {
		return 0, fmt.Errorf("must be a number from 1 to %d, as writes print it", shard.MaxRevision)
	}
	return shard.Revision(r), nil
}

// textFlag is a flag whose value is what read makes of its text.
type textFlag struct {
	value *string
	read  func(string) string
}

// WordFlag returns a flag that is neither a key nor a value, so that what surrounds its text does not count.
func WordFlag(value *string) *textFlag { return &textFlag{value, input.Clean} }

func (f *textFlag) String() string { return *f.value }
func (f *textFlag) Type() string   { return "string" }
func (f *textFlag) Set(s string) error {
	*f.value = f.read(s)
	return nil
}

// ChoiceFlag is a flag whose value is one of a few words.
type ChoiceFlag struct {
	Value   *string
	Choices []string
}

func (f *ChoiceFlag) String() string { return *f.Value }
func (f *ChoiceFlag) Type() string   { return "string" }
func (f *ChoiceFlag) Set(s string) error {
	if s = strings.ToLower(input.Clean(s)); !slices.Contains(f.Choices, s) {
		return Usagef("must be %s", words.Join(f.Choices, "or"))
	}
	*f.Value = s
	return nil
}

// BytesFlag is a number of bytes; see input.ParseSize.
type BytesFlag int64

func (f *BytesFlag) String() string { return input.FormatSize(int64(*f)) }
func (f *BytesFlag) Type() string   { return "bytes" }

func (f *BytesFlag) Set(s string) error {
	n, err := input.ParseSize(s)
	if err != nil {
		return fmt.Errorf("%q is not a number of bytes, like 512MiB or 2GiB", s)
	}
	*f = BytesFlag(n)
	return nil
}

// DaysFlag is a positive duration that is shown in days, like 90d.
type DaysFlag time.Duration

func (f *DaysFlag) String() string { return input.FormatDuration(time.Duration(*f)) }
func (f *DaysFlag) Type() string   { return "duration" }

func (f *DaysFlag) Set(s string) error {
	v, err := input.ParseDuration(s)
	if err != nil || v <= 0 {
		return Usagef("must be a duration, like 90d, 12h or 30m")
	}
	*f = DaysFlag(v)
	return nil
}

// ParseKey returns the key that an argument or a flag stands for.
func ParseKey(text string) ([]byte, error) {
	key, err := shard.ParseUserKey(text)
	if err != nil {
		return nil, Usagef("%v", err)
	}
	return key, nil
}
