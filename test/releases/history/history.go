package history

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// The releases, by their commits.
const (
	ReleaseF564b88  = "f564b88"  // store format 1
	Release6e50a5b  = "6e50a5b"  // store format 4
	Release51d00b4b = "51d00b4b" // cluster version 7
	Release34310602 = "34310602" // cluster version 8
	ReleaseB03afe5c = "b03afe5c" // cluster version 9
	Release21d891a9 = "21d891a9" // cluster version 10
	Release67effad8 = "67effad8" // cluster version 11
	Release22996a1b = "22996a1b" // cluster version 12
	Release6104a0b4 = "6104a0b4" // cluster version 13
	Release85b0b914 = "85b0b914" // cluster version 14
	Release866d0670 = "866d0670" // cluster version 15
)

// Releases lists all releases, the oldest first.
var Releases = []string{
	ReleaseF564b88, Release6e50a5b, Release51d00b4b, Release34310602, ReleaseB03afe5c, Release21d891a9, Release67effad8,
	Release22996a1b, Release6104a0b4, Release85b0b914, Release866d0670,
}

// Tested returns the releases that a test covers. Each takes over a minute to build, so a short test has only the last
// one and the first two, whose stores need the most migration.
func Tested(short bool) []string {
	if short {
		return []string{ReleaseF564b88, Release6e50a5b, Releases[len(Releases)-1]}
	}
	return Releases
}

// Root returns the folder of the module that the working directory is in.
func Root() (string, error) {
	out, err := run("", "go", "list", "-m", "-f", "{{.Dir}}")
	return strings.TrimSpace(string(out)), err
}

// Source returns the folder with a commit's files, which the caller must not change.
func Source(commit string) (string, error) {
	c, err := cacheOf(commit)
	if err != nil {
		return "", err
	}
	return c.source()
}

// Binary returns the path of a commit's kiloraft, built as its `make build` does.
func Binary(commit string) (string, error) {
	c, err := cacheOf(commit)
	if err != nil {
		return "", err
	}
	source, err := c.source()
	if err != nil {
		return "", err
	}
	return c.entry("kiloraft", func(path string) error {
		return c.build(source, path, "-ldflags=-X main.version=0.1.0 -X main.commit="+c.commit[:7], "./cmd/kiloraft")
	})
}

// Insertion adds a text to a file of a commit, before the only occurrence of another.
type Insertion struct{ File, Before, Text string }

// OptimizedBinary returns the path of a commit's kiloraft, built as its `make release` does, with some insertions.
func OptimizedBinary(commit string, insertions []Insertion) (string, error) {
	c, err := cacheOf(commit)
	if err != nil {
		return "", err
	}
	source, err := c.source()
	if err != nil {
		return "", err
	}
	hash := sha256.Sum256(fmt.Append(nil, insertions))
	return c.entry(fmt.Sprintf("kiloraft-optimized-%x", hash[:8]), func(path string) error {
		changed := path + ".source"
		if err := os.CopyFS(changed, os.DirFS(source)); err != nil {
			return err
		}
		for _, insertion := range insertions {
			if err := insertion.apply(changed); err != nil {
				return err
			}
		}
		_, err := run(changed, "env", "CGO_ENABLED=0", "go", "build", "-trimpath", "-buildvcs=false", "-o", path,
			"-pgo=cmd/kiloraft/release.pprof", "-ldflags=-s -w -X main.commit="+c.commit[:7], "./cmd/kiloraft")
		return err
	})
}

func (i Insertion) apply(source string) error {
	path := filepath.Join(source, i.File)
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if n := strings.Count(string(text), i.Before); n != 1 {
		return fmt.Errorf("%s has %q %d times, and must have it once", i.File, i.Before, n)
	}
	return os.WriteFile(path, []byte(strings.Replace(string(text), i.Before, i.Text+i.Before, 1)), 0o644)
}

// Program builds the Go files in dir, a main package, as a part of a commit's module, and returns the
// path of the program. The files may import that commit's packages, also internal ones, and its
// dependencies. dir is usually below testdata, because the files need not compile with today's packages.
func Program(commit, dir string) (string, error) {
	c, err := cacheOf(commit)
	if err != nil {
		return "", err
	}
	source, err := c.source()
	if err != nil {
		return "", err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil || len(files) == 0 {
		return "", fmt.Errorf("there are no Go files in %s", dir)
	}
	// An overlay adds the package, so that the shared source stays as it was released.
	const pkg = "./addedprogram"
	texts, content := map[string][]byte{}, sha256.New()
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(content, "%s %d\n%s", filepath.Base(file), len(text), text)
		texts[filepath.Base(file)] = importsOf(source, text)
	}
	return c.entry(fmt.Sprintf("%s-%x", filepath.Base(dir), content.Sum(nil)[:8]), func(path string) error {
		overlay := map[string]string{}
		for name, text := range texts {
			overlay[filepath.Join(source, pkg, name)] = path + name
			if err := os.WriteFile(path+name, text, 0o644); err != nil {
				return err
			}
		}
		text, err := json.Marshal(map[string]any{"Replace": overlay})
		if err != nil {
			return err
		}
		if err := os.WriteFile(path+".json", text, 0o644); err != nil {
			return err
		}
		return c.build(source, path, "-overlay="+path+".json", pkg)
	})
}

// importsOf lets a Go file import the state machine from where a commit's source has it.
func importsOf(source string, text []byte) []byte {
	if _, err := os.Stat(filepath.Join(source, "replica/machine")); err == nil {
		return text
	}
	return bytes.ReplaceAll(text, []byte(`/kiloraft/replica/machine"`), []byte(`/kiloraft/shard/machine"`))
}

// build runs go build in a commit's source. The source lies within today's checkout, whose state must
// not be stamped into the program. Builds take turns, because concurrent ones would compile the same packages.
func (c cache) build(source, output string, args ...string) error {
	lock, err := lockFile(filepath.Join(filepath.Dir(c.dir), "build.lock"))
	if err != nil {
		return err
	}
	defer lock.Close()
	_, err = run(source, "go", append([]string{"build", "-trimpath", "-buildvcs=false", "-o", output}, args...)...)
	return err
}

// run returns what a command prints. Its error has the command's own words.
func run(dir, name string, args ...string) ([]byte, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GOWORK=off")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}
