package clusterconfig

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// FileBytesMax is above the export of a cluster whose users, limits and pins are at their bounds.
	FileBytesMax = 32 << 20
	// expandedBytesMax bounds a file with all of its aliases replaced. Each node counts nodeBytes besides its text.
	expandedBytesMax = 2 * FileBytesMax
	nodeBytes        = 16
	// mergeDepthMax also ends a mapping that merges itself.
	mergeDepthMax = 32

	mergeKey = "<<"
)

// FileError is a mistake in a file that is one on any cluster, or on this one.
type FileError struct {
	Line   int // 0: the whole file, or the reason has the line
	Reason string
}

func (e *FileError) Error() string {
	if e.Line == 0 {
		return e.Reason
	}
	return fmt.Sprintf("line %d: %s", e.Line, e.Reason)
}

func errorAt(line int, format string, args ...any) error {
	return &FileError{line, fmt.Sprintf(format, args...)}
}

// syntaxError returns the library's error for a text. That names no line if it is the first one. Such an error, unlike
// one that has no place at all, changes when the text moves down a line.
func syntaxError(content []byte, err error) error {
	reason, line := strings.TrimPrefix(err.Error(), "yaml: "), 0
	if !strings.HasPrefix(reason, "line ") {
		if _, moved := syntax.OnlyDocument(append([]byte("\n"), content...)); moved != nil && moved.Error() != err.Error() {
			line = 1
		}
	}
	return &FileError{line, reason}
}

// walker reads the nodes of a document. It keeps the first error, and returns nothing after that.
//
// It takes every scalar as it is written, and leaves its meaning to the parsers of the command line. YAML would read
// the prefix 010 as the number 8.
type walker struct {
	err      error
	expanded int
	escapes  map[lineEscape]bool
}

// lineEscape says that a line has \xNN for a byte above 0x7f.
type lineEscape struct {
	line int
	text string // in lower case
}

var escapePattern = regexp.MustCompile(`\\(\\|x[89a-fA-F][0-9a-fA-F])`)

func newWalker(content []byte) *walker {
	w, number := &walker{escapes: map[lineEscape]bool{}}, 0
	for line := range bytes.Lines(content) {
		number++
		for _, escape := range escapePattern.FindAll(line, -1) {
			w.escapes[lineEscape{number, strings.ToLower(string(escape))}] = true
		}
	}
	return w
}

func (w *walker) failf(n *yaml.Node, format string, args ...any) {
	if w.err == nil {
		w.err = errorAt(n.Line, format, args...)
	}
}

// check fails with err, unless it is nil. what names the node.
func (w *walker) check(n *yaml.Node, what string, err error) {
	if err != nil {
		w.failf(n, "%s: %v", what, err)
	}
}

// visit returns a node without its alias. It returns nil for a missing node, for a null, and after an error.
func (w *walker) visit(n *yaml.Node) *yaml.Node {
	if n == nil || w.err != nil {
		return nil
	}
	target := syntax.Unaliased(n)
	w.expanded += nodeBytes + len(target.Value)
	switch tag := target.ShortTag(); {
	case w.expanded > expandedBytesMax:
		w.failf(n, "the file is larger than %s with its aliases", words.Size(expandedBytesMax))
	case tag == "!!binary" || !strings.HasPrefix(tag, "!!"):
		w.failf(target, "the tag %s is not supported; put a text that begins with ! in single quotes", tag)
	case tag != "!!null":
		return target
	}
	return nil
}

// text returns a scalar, which must not be null. A missing one is "".
func (w *walker) text(n *yaml.Node, what string) string {
	switch value := w.visit(n); {
	case n == nil:
	case value == nil:
		w.failf(n, "%s has no value; add one or remove it, and put a text like null, ~ or #1 in single quotes", what)
	case value.Kind != yaml.ScalarNode:
		w.failf(n, "%s must be a single value; put a text that has a colon or a bracket in single quotes", what)
	default:
		return value.Value
	}
	return ""
}

// key returns the bytes of a key or a name, which is written as on the command line.
func (w *walker) key(n *yaml.Node, what string) string {
	key, err := shard.ParseUserKey(w.keyText(n, what))
	w.check(n, what, err)
	return string(key)
}

// keyText is text for a key. It refuses what YAML would turn into other bytes than a person expects.
func (w *walker) keyText(n *yaml.Node, what string) string {
	text := w.text(n, what)
	if text == "" {
		return ""
	}
	n = syntax.Unaliased(n)
	if n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0 && strings.HasSuffix(text, "\n") {
		w.failf(n, "%s ends with a line break; write it on the line of its field, without | or >", what)
	}
	for _, r := range text {
		if r < 0x80 || r > 0xff || n.Style&yaml.DoubleQuotedStyle == 0 {
			continue
		}
		if escape := fmt.Sprintf(`\x%02x`, r); w.escapes[lineEscape{n.Line, escape}] {
			w.failf(n, "%s: in double quotes, %s is a character of two bytes; use single quotes for the byte", what, escape)
		}
	}
	return text
}

// list returns the elements of a sequence.
func (w *walker) list(n *yaml.Node, what string) []*yaml.Node {
	switch value := w.visit(n); {
	case value == nil:
	case value.Kind != yaml.SequenceNode:
		w.failf(n, "%s must be a list: write [a, b], or begin each element's line with a dash and a space", what)
	default:
		return value.Content
	}
	return nil
}

// entry is a key of a mapping with its value.
type entry struct {
	name       string
	key, value *yaml.Node
}

// entries returns those of a mapping, with those that it merges by <<. nameOf returns the name of a key.
func (w *walker) entries(n *yaml.Node, what string, nameOf func(*yaml.Node) string) []entry {
	return w.mergedEntries(n, what, nameOf, 0)
}

func (w *walker) mergedEntries(n *yaml.Node, what string, nameOf func(*yaml.Node) string, depth int) (all []entry) {
	switch mapping := w.visit(n); {
	case mapping == nil:
		return nil
	case mapping.Kind != yaml.MappingNode:
		w.failf(n, "%s must be a mapping: write a name, a colon, a space and a value, without a dash before them", what)
		return nil
	case depth > mergeDepthMax:
		w.failf(n, "%s merges itself, or more than %d levels of mappings", what, mergeDepthMax)
		return nil
	default:
		n = mapping
	}
	lines, merged := map[string]int{}, []*yaml.Node(nil)
	for pair := range slices.Chunk(n.Content, 2) {
		switch isMerge := pair[0].ShortTag() == "!!merge"; {
		case w.err != nil:
			return nil
		case isMerge && syntax.Unaliased(pair[1]).Kind == yaml.SequenceNode:
			merged = append(merged, w.list(pair[1], mergeKey)...)
		case isMerge:
			merged = append(merged, pair[1])
		default:
			name := nameOf(pair[0])
			w.once(lines, name, pair[0], quoted(name))
			all = append(all, entry{name, pair[0], pair[1]})
		}
	}
	for _, source := range merged { // a mapping's own entries take precedence, and then those of earlier sources
		for _, e := range w.mergedEntries(source, what, nameOf, depth+1) {
			if lines[e.name] == 0 {
				lines[e.name], all = e.key.Line, append(all, e)
			}
		}
	}
	return all
}

// once records the line of a name, and fails if it has one already.
func (w *walker) once(lines map[string]int, name string, n *yaml.Node, what string) {
	if line, found := lines[name]; found {
		w.failf(n, "%s is already in line %d", what, line)
	}
	lines[name] = n.Line
}

// fields returns the values of a mapping that may have the known fields. It ignores those that begin with x-, which
// hold anchors.
func (w *walker) fields(n *yaml.Node, what string, known ...string) map[string]*yaml.Node {
	nameOf := func(key *yaml.Node) string {
		return strings.ReplaceAll(strings.ToLower(w.text(key, "the name of a field")), "-", "_")
	}
	values := map[string]*yaml.Node{}
	for _, e := range w.entries(n, what, nameOf) {
		if !slices.Contains(known, e.name) && !strings.HasPrefix(e.name, "x_") {
			// Without a space after its colon, a field's name includes its value, which may be a password.
			name, _, _ := strings.Cut(syntax.Unaliased(e.key).Value, ":")
			w.failf(e.key, "%s has the unknown field \"%s\"; its fields are %s",
				what, shard.AbbreviateUserKey([]byte(name), 60), words.Join(known, "and"))
		}
		values[e.name] = e.value
	}
	return values
}
