//go:build releases

package upgrade

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/child"
)

// command returns a command that is killed when ctx ends. It does not see the caller's variables of Kiloraft.
func command(ctx context.Context, path string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "KILORAFT_") })
	return cmd
}

// output is what a command has printed, and its exit code.
type output struct {
	stdout, stderr string
	code           int // -1: it did not start, or was killed
}

// run runs a command to its end. It is safe for concurrent use.
func run(t *testing.T, path string, args ...string) output {
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	cmd := command(ctx, path, args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil && cmd.ProcessState.ExitCode() < 0 {
		stderr.WriteString(err.Error())
	}
	return output{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}

// expectRefusal expects that a command has failed by itself, with all phrases in its message.
func (o output) expectRefusal(t *testing.T, phrases ...string) {
	t.Helper()
	t.Logf("exit code %d: %s", o.code, lastLines(o.stderr, 1))
	if o.code <= 0 {
		t.Errorf("exit code %d, want a refusal: %s%s", o.code, o.stdout, o.stderr)
	}
	expectText(t, o.stderr, phrases...)
}

// process is a program that runs beside the test. It is killed when the test ends, or its process dies.
type process struct {
	t       *testing.T
	cmd     *exec.Cmd
	logPath string // of its standard error
	ended   chan struct{}
}

// startProcess starts cmd, whose context must be the test's.
func startProcess(t *testing.T, name string, cmd *exec.Cmd) *process {
	t.Helper()
	log, err := os.CreateTemp(t.TempDir(), "log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() // the process has its own descriptor
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{}
	child.DieWithParent(cmd.SysProcAttr)
	p := &process{t: t, cmd: cmd, logPath: log.Name(), ended: make(chan struct{})}
	started := make(chan error)
	go func() {
		defer close(p.ended)
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if started <- err; err == nil {
			_ = cmd.Wait() // ProcessState has the result
		}
	}()
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if <-p.ended; t.Failed() {
			t.Logf("the end of the log of %s:\n%s", name, lastLines(p.log(), 10))
		}
	})
	return p
}

func (p *process) log() string {
	text, _ := os.ReadFile(p.logPath) // what is missing fails the test that looks for it
	return string(text)
}

func lastLines(text string, count int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-count):], "\n")
}

func (p *process) running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// awaitLog waits until one line of the log has all phrases.
func (p *process) awaitLog(phrases ...string) {
	p.t.Helper()
	eventually(p.t, func() error {
		running := p.running()
		for line := range strings.Lines(p.log()) {
			if lacks(line, phrases...) == nil {
				p.t.Log(strings.TrimSpace(line))
				return nil
			}
		}
		if !running {
			p.t.Fatalf("the process has ended, and no line of its log has %q", phrases)
		}
		return fmt.Errorf("no line of the log has %q", phrases)
	})
}

// wait waits for the end of the process.
func (p *process) wait() output {
	p.t.Helper()
	select {
	case <-p.ended:
	case <-time.After(patience):
		p.t.Fatalf("the process still runs after %v", patience)
	}
	return output{stderr: p.log(), code: p.cmd.ProcessState.ExitCode()}
}

// stop ends the process by SIGTERM, and expects exit code 0.
func (p *process) stop() {
	p.t.Helper()
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		p.t.Fatal(err)
	}
	if o := p.wait(); o.code != 0 {
		p.t.Fatalf("exit code %d after SIGTERM", o.code)
	}
}

func (p *process) kill() {
	p.t.Helper()
	if err := p.cmd.Process.Kill(); err != nil {
		p.t.Fatal(err)
	}
	p.wait()
}
