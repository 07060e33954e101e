package main

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

const (
	editFiles     = "test/kit/planted/bugs/*.txt"
	plantedImport = `"github.com/kiloraft/kiloraft/test/kit/planted"`
)

// An edit replaces lines of a source file. Package planted describes its format.
type edit struct {
	position string // of the edit itself, for errors
	file     string
	old, new []string
	imports  []string
}

// plantAll returns the files of a module that have edits, with all of them applied.
func plantAll(module fs.FS) (map[string]string, error) {
	edits, err := readEdits(module)
	if err != nil {
		return nil, err
	}
	sources := map[string]string{}
	for _, e := range edits {
		if _, ok := sources[e.file]; !ok {
			source, err := fs.ReadFile(module, e.file)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", e.position, err)
			}
			sources[e.file] = string(source)
		}
		edited, failure := e.apply(sources[e.file])
		sources[e.file], err = edited, errors.Join(err, failure)
	}
	return sources, err
}

func readEdits(module fs.FS) ([]*edit, error) {
	names, err := fs.Glob(module, editFiles)
	if err != nil {
		return nil, err
	}
	var edits []*edit
	for _, name := range names {
		content, err := fs.ReadFile(module, name)
		if err != nil {
			return nil, err
		}
		var e *edit
		for i, line := range strings.Split(string(content), "\n") {
			position := fmt.Sprintf("%s:%d", name, i+1)
			switch {
			case line == "":
			case strings.HasPrefix(line, "@@ "):
				e = &edit{position: position, file: line[3:], imports: []string{plantedImport}}
				edits = append(edits, e)
			case e == nil || !strings.Contains("-+ ", line[:1]):
				return nil, fmt.Errorf(`%s: an edit begins with "@@ file", and its lines with "-", "+" or a space`, position)
			default:
				e.addLine(line[0], line[1:])
			}
		}
	}
	return edits, nil
}

func (e *edit) addLine(sign byte, text string) {
	if spec, ok := strings.CutPrefix(text, " import "); ok && sign == '+' {
		e.imports = append(e.imports, spec)
		return
	}
	if sign != '+' {
		e.old = append(e.old, text)
	}
	if sign != '-' {
		e.new = append(e.new, text)
	}
}

// apply returns the edited source. With an error it returns the source as it was.
func (e *edit) apply(source string) (string, error) {
	lines := strings.Split(source, "\n")
	equal := func(a, b string) bool { return strings.TrimSpace(a) == strings.TrimSpace(b) }
	var matches []int
	for i := range len(lines) - len(e.old) + 1 {
		if slices.EqualFunc(lines[i:i+len(e.old)], e.old, equal) {
			matches = append(matches, i)
		}
	}
	if len(matches) != 1 {
		return source, fmt.Errorf("%s: the old text occurs %d times in %s, not once: adjust the edit", e.position, len(matches), e.file)
	}
	lines = slices.Replace(lines, matches[0], matches[0]+len(e.old), e.new...)
	clause := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "package ") })
	if clause < 0 {
		return source, fmt.Errorf("%s: %s has no package clause", e.position, e.file)
	}
	for _, spec := range e.imports {
		if !strings.Contains(source, spec+"\n") {
			lines = slices.Insert(lines, clause+1, "import "+spec)
		}
	}
	return strings.Join(lines, "\n"), nil
}
