package apps

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// patience bounds every command and every wait.
const patience = 2 * time.Minute

// shell runs scripts in the folder of a test. Each script is a process group, and what is left of it is killed when the test ends.
// A test that fails shows the end of the folder's files *.log.
type shell struct {
	*testing.T
	dir      string
	patience time.Duration
	remote   func(script string) (string, error) // runs the scripts of try on another machine; nil: they run here
}

func newShell(t *testing.T) shell {
	// The path of t.TempDir is too long for the Unix sockets of some programs.
	dir, err := os.MkdirTemp("", "")
	check(t, err)
	s := shell{T: t, dir: dir, patience: patience}
	check(t, os.Mkdir(s.path("bin"), 0o700))
	check(t, os.Symlink(os.Getenv("KILORAFT"), s.path("bin/kiloraft")))
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := filepath.Glob(s.path("*.log"))
			for _, log := range logs {
				// The excerpt of a failed test has only indented lines. These are not, so it keeps the failure itself.
				for line := range strings.SplitSeq(subprocess.Tail(log, 80), "\n") {
					fmt.Printf("%s: %s\n", filepath.Base(log), line)
				}
			}
		}
		check(t, os.RemoveAll(dir))
	})
	return s
}

func (s shell) path(name string) string { return filepath.Join(s.dir, name) }

func (s shell) write(name, text string) {
	s.Helper()
	check(s.T, os.WriteFile(s.path(name), []byte(text), 0o600))
}

// start starts a script, whose output is appended to the file log. The script ends at the first command that fails.
func (s shell) start(log, script string) *subprocess.Process {
	s.Helper()
	cmd := subprocess.Command(context.Background(), "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir = s.dir
	// Other variables could name a proxy, or somebody's cluster and credentials.
	cmd.Env = []string{"HOME=" + s.dir, "TMPDIR=" + s.dir, "LANG=C.UTF-8", "PATH=" + s.path("bin") + ":" + os.Getenv("PATH")}
	for _, name := range []string{"LD_LIBRARY_PATH", "PYTHONPATH", "NODE_PATH", "APPS_CONTROL"} {
		cmd.Env = append(cmd.Env, name+"="+os.Getenv(name))
	}
	cmd.SysProcAttr.Setpgid = true
	p, err := subprocess.Start(cmd, s.path(log))
	check(s.T, err)
	s.Cleanup(func() { s.kill(p.ID()) })
	return p
}

// kill ends a process group as a crash does, and returns when it is gone.
func (s shell) kill(group int) {
	s.Helper()
	s.await("the end of a killed process", func() error {
		if syscall.Kill(-group, syscall.SIGKILL) == nil {
			return fmt.Errorf("process group %d exists", group)
		}
		return nil
	})
}

// try runs a script to its end, and returns all that it has printed.
func (s shell) try(script string) (string, error) {
	s.Helper()
	if s.remote != nil {
		return s.remote(script)
	}
	const log = "output"
	_ = os.Remove(s.path(log)) // what an earlier script has left running keeps the old file
	p := s.start(log, script)
	if !p.EndsWithin(s.patience) {
		s.Fatalf("no end within %v:\n%s\n%s", s.patience, script, p.Log())
	}
	if err := p.Wait(); err != nil {
		return p.Log(), fmt.Errorf("%s\n%w: %s", script, err, subprocess.LastLines(p.Log(), 12))
	}
	return p.Log(), nil
}

// run runs a script that must succeed.
func (s shell) run(script string) string {
	s.Helper()
	output, err := s.try(script)
	check(s.T, err)
	return output
}

// prints returns an error unless a script succeeds, and its output has all phrases.
func (s shell) prints(script string, phrases ...string) error {
	s.Helper()
	output, err := s.try(script)
	for _, phrase := range phrases {
		if err == nil && !strings.Contains(output, phrase) {
			err = fmt.Errorf("%s\ndoes not print %q:\n%s", script, phrase, subprocess.LastLines(output, 12))
		}
	}
	return err
}

// expect runs a script that must succeed and print all phrases.
func (s shell) expect(script string, phrases ...string) {
	s.Helper()
	check(s.T, s.prints(script, phrases...))
}

// expectFailure runs a script that must fail and print the phrase.
func (s shell) expectFailure(script, phrase string) {
	s.Helper()
	if output, err := s.try(script); err == nil || !strings.Contains(output, phrase) {
		s.Fatalf("%s\ndoes not fail with %q:\n%s", script, phrase, output)
	}
}

// await repeats attempt until it succeeds.
func (s shell) await(what string, attempt func() error) {
	s.Helper()
	began := time.Now()
	for err := attempt(); err != nil; err = attempt() {
		if time.Since(began) > s.patience {
			s.Fatalf("waited %v for %s: %v", s.patience, what, err)
		}
		time.Sleep(min(max(time.Since(began)/4, 10*time.Millisecond), s.patience/120))
	}
}

// awaitOutput repeats a script until it succeeds and prints all phrases.
func (s shell) awaitOutput(what, script string, phrases ...string) {
	s.Helper()
	s.await(what, func() error { return s.prints(script, phrases...) })
}

var versionNumber = regexp.MustCompile(`\d+\.\d+(\.\d+)?`)

// reportVersion prints the first version number in a script's output, for the table of results.
func reportVersion(t *testing.T, script string) {
	t.Helper()
	fmt.Println("version:", versionNumber.FindString(newShell(t).run(script)))
}
