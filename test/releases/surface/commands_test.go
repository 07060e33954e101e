package surface

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

var (
	commandLine = regexp.MustCompile(`^  (\S+) `)
	flagLine    = regexp.MustCompile(`^  (?:(-\w), |    )(--[a-z0-9-]+)`)
)

func (t *tree) addCommands() { t.addCommand(nil, map[string]bool{"--help": true}) }

// addCommand adds a command and those below it. The flags of all commands are listed once, at the root, and collected in shared.
func (t *tree) addCommand(path []string, shared map[string]bool) {
	name := cmp.Or(strings.Join(path, " "), "(all)")
	if len(path) > 0 {
		t.add("command", name)
	}
	help := t.run(t.binary, slices.Concat(path, []string{"--help"})...)
	var heading string
	var below []string
	for line := range strings.SplitSeq(help, "\n") {
		command, flag := commandLine.FindStringSubmatch(line), flagLine.FindStringSubmatch(line)
		switch {
		case strings.HasSuffix(line, ":") && !strings.HasPrefix(line, " "):
			heading = line
		case heading == "Commands:" && command != nil:
			below = append(below, command[1])
		case flag != nil && !shared[flag[2]] && !slices.Contains([]string{"", "Examples:", "Usage:"}, heading):
			t.add("flag", name, flag[2], flag[1])
			if variable := variableOf(flag[2], heading, help); variable != "" {
				t.add("variable", variable, "of", name)
			}
			if len(path) == 0 {
				shared[flag[2]] = true
			}
		}
	}
	for _, command := range below {
		t.addCommand(slices.Concat(path, []string{command}), shared)
	}
}

// variableOf returns the variable that the end of a help promises for a flag, or "". The tests of cmd/kiloraft show that exactly
// these are obeyed.
func variableOf(flag, heading, help string) string {
	variable := "KILORAFT_" + strings.ToUpper(strings.ReplaceAll(flag[2:], "-", "_"))
	help = strings.Join(strings.Fields(help), " ")
	if strings.Contains(help, "Every flag has an environment variable") || strings.Contains(help, variable+" sets "+flag) ||
		heading == "Flags of all commands:" && strings.Contains(help, "The flags of all commands have environment variables") {
		return variable
	}
	return ""
}
