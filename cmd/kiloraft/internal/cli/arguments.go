package cli

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/internal/input"
)

// ValueAnnotation is the annotation of a command whose second argument is a value.
const ValueAnnotation = "value"

// allowDashes lets the value of a command begin with a dash: `kv put temperature -5`. It returns
// the command line with such a value behind "--".
func allowDashes(root *cobra.Command, args []string) []string {
	cmd, rest, err := root.Find(args)
	if err != nil || cmd.Annotations[ValueAnnotation] == "" {
		return args
	}
	cmd.InitDefaultHelpFlag()
	cmd.InheritedFlags() // adds the flags of all commands to cmd.Flags()
	for i, arguments := 0, 0; i < len(rest) && rest[i] != "--"; i++ {
		isFlag, takesNext := looksLikeFlag(cmd.Flags(), rest[i])
		switch {
		case takesNext:
			i++
		case isFlag:
		case arguments == 1 && strings.HasPrefix(rest[i], "-"):
			path := strings.Fields(cmd.CommandPath())[1:]
			return slices.Concat(path, rest[:i], rest[i+1:], []string{"--", rest[i]})
		default:
			arguments++
		}
	}
	return args
}

// longFlag matches what can only be meant as a flag, also if it is misspelled.
var longFlag = regexp.MustCompile(`^--[a-z][a-z-]*(=|$)`)

// looksLikeFlag reports whether an argument is a flag, and whether the next one is its value.
func looksLikeFlag(flags *pflag.FlagSet, arg string) (isFlag, takesNext bool) {
	var f *pflag.Flag
	switch {
	case longFlag.MatchString(arg):
		name, _, hasValue := strings.Cut(arg[2:], "=")
		f = flags.Lookup(name)
		return true, f != nil && f.NoOptDefVal == "" && !hasValue
	case len(arg) >= 2 && arg[0] == '-' && arg[1] != '-':
		f = flags.ShorthandLookup(arg[1:2])
	}
	switch {
	case f == nil:
		return false, false
	case f.NoOptDefVal == "": // -o json, -ojson
		return true, len(arg) == 2
	}
	return len(arg) == 2, false // -h, but not -hello
}

// typedFlag is a flag of package pflag that reads its value as package input does.
type typedFlag struct{ pflag.Value }

// Set passes the value on in the spelling that pflag knows.
func (f typedFlag) Set(text string) error {
	switch kind := f.Type(); {
	case kind == "bool":
		on, err := input.ParseBool(text)
		if err != nil {
			return err
		}
		text = strconv.FormatBool(on)
	case kind == "duration":
		d, err := input.ParseDuration(text)
		if err != nil {
			return err
		}
		text = d.String()
	case strings.HasSuffix(kind, "Slice"):
		text = strings.Join(input.Split(text), ",")
	default:
		text = input.Digits(text)
	}
	return f.Value.Set(text)
}

// typedKinds matches the types of booleans, durations, numbers and lists. A string may be a key or a value, so it is left
// alone; see WordFlag and PathFlag.
var typedKinds = regexp.MustCompile(`^(bool|duration|u?int\d*|float64|\w+Slice)$`)

// readFlagsAsTyped makes a typedFlag of every flag of cmd and its subcommands that has one of the typedKinds.
func readFlagsAsTyped(cmd *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		if typedKinds.MatchString(f.Value.Type()) {
			f.Value = typedFlag{f.Value}
			if f.DefValue == "[]" || f.DefValue == "0s" {
				f.DefValue = "" // else the help shows it
			}
		}
	}
	cmd.PersistentFlags().VisitAll(wrap)
	cmd.LocalNonPersistentFlags().VisitAll(wrap)
	for _, c := range cmd.Commands() {
		readFlagsAsTyped(c)
	}
}
