package main

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"
)

// completions has the file in which each shell looks, below /usr.
var completions = map[string]string{
	"bash": "share/bash-completion/completions/kiloraft",
	"fish": "share/fish/vendor_completions.d/kiloraft.fish",
	"zsh":  "share/zsh/site-functions/_kiloraft",
}

// manual returns the completions, and a man page for each command.
func (r release) manual(kiloraft string) (tree, error) {
	files := tree{}
	for shell, name := range completions {
		script, err := output(exec.Command(kiloraft, "completion", shell))
		if err != nil {
			return nil, err
		}
		files[name] = regular([]byte(script))
	}
	for queue := []command{{summary: summary}}; len(queue) > 0; queue = queue[1:] {
		c := queue[0]
		help, err := output(exec.Command(kiloraft, slices.Concat(c.words, []string{"--help"})...))
		if err != nil {
			return nil, err
		}
		files["share/man/man1/"+c.pageName()+".1.gz"] = regular(gzipped(r.manPage(c, help)))
		queue = append(queue, c.subcommands(help)...)
	}
	return files, nil
}

// command is one of the command line.
type command struct {
	words   []string // after kiloraft
	summary string
}

func (c command) pageName() string {
	return strings.Join(append([]string{"kiloraft"}, c.words...), "-")
}

func (c command) subcommands(help string) (all []command) {
	_, list, _ := strings.Cut(help, "\nCommands:\n")
	list, _, _ = strings.Cut(list, "\n\n")
	for line := range strings.Lines(list) {
		fields := strings.Fields(line)
		all = append(all, command{slices.Concat(c.words, fields[:1]), strings.Join(fields[1:], " ")})
	}
	return all
}

var (
	// helpSection matches a heading with the indented lines below it.
	helpSection = regexp.MustCompile(`(?s)^([^\n.]{1,40}):\n(  .*)`)
	// roff would read a dot at the start of a line as a request, and print quotes and dashes that no shell takes.
	escapeRoff = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "\n.", "\n\\&.").Replace
)

// manPage turns a command's help into roff.
func (r release) manPage(c command, help string) []byte {
	page := fmt.Appendf(nil, ".TH %s 1 %s \"Kiloraft %s\"\n.nh\n.ad l\n.SH NAME\n%s\n.SH DESCRIPTION\n",
		strings.ToUpper(c.pageName()), r.time.Format(time.DateOnly), r.version, escapeRoff(c.pageName()+" - "+c.summary))
	for paragraph := range strings.SplitSeq(strings.TrimSpace(help), "\n\n") {
		if m := helpSection.FindStringSubmatch(paragraph); m != nil {
			page = fmt.Appendf(page, ".SH %s\n%s", strings.ToUpper(m[1]), sectionBody(m[1], m[2]))
		} else {
			page = fmt.Appendf(page, ".PP%s\n", escapeRoff("\n"+paragraph))
		}
	}
	related := c.subcommands(help)
	if len(c.words) > 0 {
		related = append(related, command{words: c.words[:len(c.words)-1]})
	}
	page = append(page, ".SH SEE ALSO\n"...)
	for _, other := range related {
		page = fmt.Appendf(page, ".BR %s (1)\n", escapeRoff(other.pageName()))
	}
	return page
}

// helpItem matches the first line of a flag or a command: its name, and after a gap its meaning.
var helpItem = regexp.MustCompile(`^ {2,6}(\S.*?) {2,}(.*)`)

// sectionBody makes a list of flags or commands, which fits any width. Other lines stay as they are.
func sectionBody(heading, lines string) (body string) {
	if heading == "Examples" || !helpItem.MatchString(lines) {
		return ".nf\n" + escapeRoff(lines) + "\n.fi\n"
	}
	for line := range strings.Lines(escapeRoff(lines)) {
		if m := helpItem.FindStringSubmatch(line); m != nil {
			body += ".TP\n\\fB" + m[1] + "\\fR\n"
			line = m[2]
		}
		body += `\&` + strings.TrimSpace(line) + "\n"
	}
	return body
}
