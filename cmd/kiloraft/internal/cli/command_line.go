package cli

import (
	"strings"

	"github.com/kiloraft/kiloraft/internal/words"
)

// CommandLine is a command for a person to paste into a shell.
type CommandLine []string

// With returns the line with a flag, unless its value is empty.
func (l CommandLine) With(flag, value string) CommandLine {
	if value == "" {
		return l
	}
	return append(l[:len(l):len(l)], "--"+flag, words.ShellQuote(value))
}

// WithSwitch returns the line with a flag that has no value, if that is on.
func (l CommandLine) WithSwitch(flag string, on bool) CommandLine {
	if !on {
		return l
	}
	return append(l[:len(l):len(l)], "--"+flag)
}

func (l CommandLine) String() string { return "kiloraft " + strings.Join(l, " ") }
