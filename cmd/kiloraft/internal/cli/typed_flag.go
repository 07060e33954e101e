package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/internal/input"
)

// typedFlag is a flag of package pflag that reads its value as package input does. Left to itself, pflag would read
// 010 as 8, and refuse 100k.
type typedFlag struct {
	pflag.Value
	usage string
}

// Set passes the value on in the spelling that pflag knows.
func (f typedFlag) Set(text string) (err error) {
	kind, isList := strings.CutSuffix(f.Type(), "Slice")
	elements := []string{text}
	if isList {
		elements = input.Split(text)
	}
	for i, element := range elements {
		if elements[i], err = f.respell(kind, element); err != nil {
			return err
		}
	}
	return f.Value.Set(strings.Join(elements, ","))
}

// respell returns one value of a type of pflag in the spelling that pflag knows.
func (f typedFlag) respell(kind, text string) (string, error) {
	switch strings.TrimRight(kind, "0123456789") {
	case "bool":
		on, err := input.ParseBool(text)
		return strconv.FormatBool(on), err
	case "duration":
		d, err := input.ParseDuration(text)
		return d.String(), err
	case "float":
		n, err := input.ParseNumber(f.withoutUnit(text))
		return fmt.Sprint(n), err
	case "int", "uint":
		n, err := input.ParseInteger(f.withoutUnit(text))
		if err == nil && n.Sign() < 0 && kind[0] == 'u' {
			err = errors.New("must not be negative")
		}
		return n.String(), err
	}
	return text, nil
}

// withoutUnit removes from a number the unit that the flag's help names: 500/s, 95%.
func (f typedFlag) withoutUnit(text string) string {
	if strings.Contains(f.usage, "per second") {
		text = input.TrimPerSecond(text)
	}
	if strings.Contains(strings.ToLower(f.usage), "percent") {
		text = input.TrimPercent(text)
	}
	return text
}

// typedKinds matches the types of booleans, durations, numbers and lists. A string may be a key or a value, so it is
// left alone; see WordFlag and PathFlag.
var typedKinds = regexp.MustCompile(`^(bool|duration|(u?int|float)\d*|\w+Slice)$`)

// readFlagsAsTyped makes a typedFlag of every flag of cmd and its subcommands that has one of the typedKinds.
func readFlagsAsTyped(cmd *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		if typedKinds.MatchString(f.Value.Type()) {
			f.Value = typedFlag{f.Value, f.Usage}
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
