package releasetest

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// Output is what a command has printed, and its exit code.
type Output struct{ subprocess.Output }

// Run runs a command to its end. It is safe for concurrent use.
func Run(t *testing.T, path string, args ...string) Output {
	ctx, cancel := context.WithTimeout(t.Context(), 2*Patience)
	defer cancel()
	return Output{subprocess.Run(subprocess.Command(ctx, path, args...))}
}

// ExpectRefusal expects that a command has failed by itself, with all phrases in its message.
func (o Output) ExpectRefusal(t *testing.T, phrases ...string) {
	t.Helper()
	t.Logf("exit code %d: %s", o.Code, subprocess.LastLines(o.Stderr, 1))
	if o.Code <= 0 {
		t.Errorf("exit code %d, want a refusal: %s%s", o.Code, o.Stdout, o.Stderr)
	}
	ExpectText(t, o.Stderr, phrases...)
}

// Process is a program that runs beside the test. It is killed when the test ends, or its process dies.
// AwaitLog, Wait, Stop and Kill wait with Patience, and fail the test instead of returning an error.
type Process struct {
	*subprocess.Process
	T *testing.T
}

// StartProcess starts cmd with a log of its own.
func StartProcess(t *testing.T, cmd *exec.Cmd) *Process {
	t.Helper()
	return &Process{subprocess.StartInTest(t, cmd), t}
}

// AwaitLog waits until one line of the log has all phrases, and expects that the process is still running.
func (p *Process) AwaitLog(phrases ...string) {
	p.T.Helper()
	line, err := p.Process.AwaitLog(Patience, phrases...)
	if err != nil || !p.Running() {
		p.T.Fatalf("want a running process that has logged %q: %v", phrases, err)
	}
	p.T.Log(line)
}

// Wait waits for the end of the process.
func (p *Process) Wait() Output {
	p.T.Helper()
	if !p.EndsWithin(Patience) {
		_ = p.Signal(syscall.SIGQUIT) // it prints its goroutines, and ends
		p.EndsWithin(Patience)
		p.T.Fatalf("the process still ran after %v:\n%s", Patience, p.Log())
	}
	return Output{subprocess.Output{Stderr: p.Log(), Code: p.State().ExitCode()}}
}

// Stop ends the process by SIGTERM, and expects exit code 0.
func (p *Process) Stop() {
	p.T.Helper()
	if err := p.Signal(syscall.SIGTERM); err != nil {
		p.T.Fatal(err)
	}
	if o := p.Wait(); o.Code != 0 {
		p.T.Fatalf("exit code %d after SIGTERM", o.Code)
	}
}

// Kill ends the process as a crash does, and expects that it was running.
func (p *Process) Kill() {
	p.T.Helper()
	if err := p.Signal(syscall.SIGKILL); err != nil {
		p.T.Fatal(err)
	}
	p.Wait()
}

// Lacks returns an error unless text contains all phrases.
func Lacks(text string, phrases ...string) error {
	for _, phrase := range phrases {
		if !strings.Contains(text, phrase) {
			return fmt.Errorf("%q is not in:\n%s", phrase, text)
		}
	}
	return nil
}

// ExpectText fails the test unless text contains all phrases.
func ExpectText(t *testing.T, text string, phrases ...string) {
	t.Helper()
	if err := Lacks(text, phrases...); err != nil {
		t.Error(err)
	}
}
