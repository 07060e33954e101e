package cli

import (
	"regexp"
	"strings"
)

// CommandLine is a command for a person to paste into a shell.
type CommandLine []string

// With returns the line with a flag, unless its value is empty.
func (l CommandLine) With(flag, value string) CommandLine {
	if value == "" {
		return l
	}
	return append(l[:len(l):len(l)], "--"+flag, quoteForShell(value))
}

// WithSwitch returns the line with a flag that has no value, if that is on.
func (l CommandLine) WithSwitch(flag string, on bool) CommandLine {
	if !on {
		return l
	}
	return append(l[:len(l):len(l)], "--"+flag)
}

func (l CommandLine) String() string { return "kiloraft " + strings.Join(l, " ") }

// plainWord matches what a shell leaves as it is.
var plainWord = regexp.MustCompile(`^[\w@%+:,./-][\w@%+=:,./-]*$`)

func quoteForShell(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
