package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/internal/input"
)

// cleanPath returns the path that a text means; see input.Clean. It expands ~/, which a shell leaves alone
// in --store=~/n1.
func (cc *Context) cleanPath(text string) string {
	path := input.Clean(text)
	if rest, found := strings.CutPrefix(path, "~/"); found && cc.Variable("HOME") != "" {
		return filepath.Join(cc.Variable("HOME"), rest)
	}
	return path
}

// Path returns the text itself if a file has exactly that name, and else the path that it means.
func (cc *Context) Path(text string) string {
	if _, err := os.Lstat(text); err == nil {
		return text
	}
	return cc.cleanPath(text)
}

// PathFlag returns a flag that names a file or a folder. --store of a node is not one; see StorePath.
func (cc *Context) PathFlag(value *string) *textFlag { return &textFlag{value, cc.Path} }

// StorePath returns the folder of the store that --store names.
//
// Earlier releases took the text literally, so a variable from a file with CRLF made them create "n1\r" in place
// of "n1". A node that passed over such a store would begin with an empty one. So the store is used if the text
// names it, and the command fails if it cannot tell which store is meant.
func (cc *Context) StorePath(text string) (string, error) {
	path := cc.cleanPath(text)
	if path == "" {
		return "", nil
	}
	if text != path && hasFiles(text) {
		if hasFiles(path) {
			return "", fmt.Errorf("--store: both %q and %q have files; move the one that is not this node's store away", text, path)
		}
		cc.PrintMessage("kiloraft: warning: %s", cc.NameVariables(fmt.Sprintf("--store: the store is in %q; stop the node, and rename it to %q", text, path)))
		return text, nil
	}
	for _, other := range namesWithCR(path) {
		switch {
		case !hasFiles(other):
		case hasFiles(path):
			cc.PrintMessage("kiloraft: warning: %q has another store, which is not used; its name has a carriage return", other)
		default:
			return "", fmt.Errorf("--store: %q has no store, but %q has one; its name has a carriage return: rename it, or move it away to begin with an empty store", path, other)
		}
	}
	return path, nil
}

// namesWithCR returns what a path becomes if a variable with CR supplies it, or its first folders.
func namesWithCR(path string) []string {
	path = filepath.Clean(path)
	names := []string{path + "\r", path + "/\r"}
	for i := range path {
		if i > 0 && path[i] == '/' {
			names = append(names, path[:i]+"\r"+path[i:])
		}
	}
	return names
}

// hasFiles reports whether a folder has anything but a new volume's lost+found, and the folder that "n1/\r" names.
func hasFiles(dir string) bool {
	entries, _ := os.ReadDir(dir) // opening the store reports a folder that cannot be read
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != "lost+found" && input.Clean(e.Name()) != "" })
}
