package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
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
