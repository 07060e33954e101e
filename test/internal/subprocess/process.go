package subprocess

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/child"
)

// Command returns a command that is killed when ctx ends, or with the caller. It does not see the
// caller's variables of Kiloraft, which would set flags.
func Command(ctx context.Context, path string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "KILORAFT_") })
	cmd.SysProcAttr = &syscall.SysProcAttr{}
	child.DieWithParent(cmd.SysProcAttr)
	return cmd
}

// Process is a command that was started. It is safe for concurrent use.
type Process struct {
	cmd     *exec.Cmd
	logPath string
	ended   chan struct{}
	err     error // of cmd.Wait; set before ended is closed
}

// Start starts cmd. Its standard output and error, unless cmd sets them, are appended to the file
// logPath, or discarded if that is "".
func Start(cmd *exec.Cmd, logPath string) (*Process, error) {
	if logPath != "" {
		log, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return nil, err
		}
		defer log.Close() // the process has its own descriptor
		if cmd.Stdout == nil {
			cmd.Stdout = log
		}
		if cmd.Stderr == nil {
			cmd.Stderr = log
		}
	}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	child.DieWithParent(cmd.SysProcAttr)
	p := &Process{cmd: cmd, logPath: logPath, ended: make(chan struct{})}
	started := make(chan error)
	go func() {
		defer close(p.ended)
		runtime.LockOSThread() // the process dies with the thread that started it
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if started <- err; err == nil {
			p.err = cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

// Test is the part of testing.TB that StartInTest needs.
type Test interface {
	Helper()
	TempDir() string
	Cleanup(func())
	Failed() bool
	Fatal(...any)
	Logf(string, ...any)
}

// StartInTest starts cmd with a log of its own, and calls EndWithTest.
func StartInTest(t Test, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := Start(cmd, t.TempDir()+"/log")
	if err != nil {
		t.Fatal(err)
	}
	p.EndWithTest(t)
	return p
}

// EndWithTest kills the process at the end of the test, and shows the end of its log if the test has failed.
func (p *Process) EndWithTest(t Test) {
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			t.Logf("the end of the log of %v:\n%s", p.cmd, Tail(p.logPath, 20))
		}
	})
}

// ID returns the ID of the process.
func (p *Process) ID() int { return p.cmd.Process.Pid }

// Ended returns a channel that is closed when the process has ended and was reaped.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Running reports whether the process has not ended. A paused process counts as running.
func (p *Process) Running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// Wait waits for the end of the process, and returns the result of exec.Cmd.Wait.
func (p *Process) Wait() error {
	<-p.ended
	return p.err
}

// State waits for the end of the process, and returns how it ended.
func (p *Process) State() *os.ProcessState {
	<-p.ended
	return p.cmd.ProcessState
}

// EndsWithin waits for the end of the process, and reports whether it came before the timeout.
func (p *Process) EndsWithin(timeout time.Duration) bool {
	select {
	case <-p.ended:
		return true
	case <-time.After(timeout):
		return !p.Running()
	}
}

// Signal sends a signal. It fails if the process has ended.
func (p *Process) Signal(signal os.Signal) error { return p.cmd.Process.Signal(signal) }

// Kill ends the process as a crash does, and waits for that. It does nothing to a process that has ended.
func (p *Process) Kill() {
	_ = p.Signal(syscall.SIGKILL)
	<-p.ended
}

// Stop sends a signal and waits for the end. After the timeout it kills the process and returns an
// error. It does nothing to a process that has ended.
func (p *Process) Stop(signal os.Signal, timeout time.Duration) error {
	if _ = p.Signal(signal); p.EndsWithin(timeout) {
		return nil
	}
	p.Kill()
	return fmt.Errorf("the process did not end within %v of the signal %q", timeout, signal)
}

// Log returns the text of the log, or "" if it cannot be read.
func (p *Process) Log() string {
	text, _ := os.ReadFile(p.logPath)
	return string(text)
}

// AwaitLog returns the first line of the log that has all phrases. It fails after the timeout, or
// if the process ends without such a line.
func (p *Process) AwaitLog(timeout time.Duration, phrases ...string) (string, error) {
	for deadline := time.Now().Add(timeout); ; time.Sleep(20 * time.Millisecond) {
		running := p.Running() // before the log is read, so that its last lines count
		for line := range strings.Lines(p.Log()) {
			if !slices.ContainsFunc(phrases, func(phrase string) bool { return !strings.Contains(line, phrase) }) {
				return strings.TrimSpace(line), nil
			}
		}
		if !running {
			return "", fmt.Errorf("the process has ended, and no line of its log has %q", phrases)
		}
		if time.Now().After(deadline) {
			return "", fmt.Errorf("after %v no line of the log has %q", timeout, phrases)
		}
	}
}

// Tail returns the last lines of a file, or the reason why it cannot be read.
func Tail(path string, count int) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return LastLines(string(text), count)
}

// LastLines returns the last lines of a text.
func LastLines(text string, count int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-count):], "\n")
}
