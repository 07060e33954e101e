//go:build releases

package frozen

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/releases/history"
)

// repository is the checkout that the test runs in.
type repository struct {
	t   *testing.T
	dir string
}

func openRepository(t *testing.T) repository {
	t.Helper()
	dir, err := history.Root()
	if err != nil {
		t.Fatal(err)
	}
	r := repository{t, dir}
	if strings.TrimSpace(r.git("rev-parse", "--is-shallow-repository")) != "false" {
		t.Fatal("this checkout lacks a part of the history; run git fetch --unshallow")
	}
	return r
}

// git returns what a git command prints.
func (r repository) git(args ...string) string {
	r.t.Helper()
	cmd := exec.Command("git", args...)
	cmd.Dir = r.dir
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		r.t.Fatalf("git %s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	return string(out)
}

// committedFile is a file as of a commit.
type committedFile struct{ commit, path string }

func (r repository) read(f committedFile) string { return r.git("show", f.commit+":"+f.path) }

// released returns the files that match a glob in each release.
func (r repository) released(glob string) (files []committedFile) {
	emptyTree := strings.TrimSpace(r.git("hash-object", "-t", "tree", "--stdin"))
	for _, release := range history.Releases {
		for path := range strings.FieldsSeq(r.git("diff", "--name-only", emptyTree, release, "--", ":(glob)"+glob)) {
			files = append(files, committedFile{release, path})
		}
	}
	if len(files) == 0 {
		r.t.Fatalf("no release has a file %s", glob)
	}
	return files
}

// writes returns every addition and change of the files that match a glob, the oldest first. A move is an addition.
// A merge counts as one commit with all changes of its branch.
func (r repository) writes(glob string) (files []committedFile) {
	const mark = "commit "
	var commit string
	for line := range strings.Lines(r.git("log", "--reverse", "--first-parent", "-m", "--no-renames", "--diff-filter=AM",
		"--name-only", "--no-show-signature", "--format="+mark+"%h", "--", ":(glob)"+glob)) {
		line = strings.TrimSpace(line)
		if hash, ok := strings.CutPrefix(line, mark); ok {
			commit = hash
		} else if line != "" {
			files = append(files, committedFile{commit, line})
		}
	}
	if len(files) == 0 {
		r.t.Fatalf("no commit has a file %s", glob)
	}
	return files
}
