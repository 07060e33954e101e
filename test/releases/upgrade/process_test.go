//go:build releases

package upgrade

import (
	"bytes"
	"context"
	"os/exec"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// output is what a command has printed, and its exit code.
type output struct {
	stdout, stderr string
	code           int // -1: it did not start, or was killed
}

// run runs a command to its end. It is safe for concurrent use.
func run(t *testing.T, path string, args ...string) output {
	ctx, cancel := context.WithTimeout(t.Context(), 2*releasetest.Patience)
	defer cancel()
	cmd := subprocess.Command(ctx, path, args...)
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
	t.Logf("exit code %d: %s", o.code, subprocess.LastLines(o.stderr, 1))
	if o.code <= 0 {
		t.Errorf("exit code %d, want a refusal: %s%s", o.code, o.stdout, o.stderr)
	}
	expectText(t, o.stderr, phrases...)
}

// process is a program that runs beside the test. It is killed when the test ends, or its process dies.
type process struct {
	*subprocess.Process
	t *testing.T
}

func startProcess(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	return &process{subprocess.StartInTest(t, cmd), t}
}

// awaitLog waits until one line of the log has all phrases.
func (p *process) awaitLog(phrases ...string) {
	p.t.Helper()
	line, err := p.AwaitLog(releasetest.Patience, phrases...)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Log(line)
}

// wait waits for the end of the process.
func (p *process) wait() output {
	p.t.Helper()
	if !p.EndsWithin(releasetest.Patience) {
		p.t.Fatalf("the process still runs after %v", releasetest.Patience)
	}
	return output{stderr: p.Log(), code: p.State().ExitCode()}
}

// stop ends the process by SIGTERM, and expects exit code 0.
func (p *process) stop() {
	p.t.Helper()
	if err := p.Signal(syscall.SIGTERM); err != nil {
		p.t.Fatal(err)
	}
	if o := p.wait(); o.code != 0 {
		p.t.Fatalf("exit code %d after SIGTERM", o.code)
	}
}

// kill expects that the process is running.
func (p *process) kill() {
	p.t.Helper()
	if err := p.Signal(syscall.SIGKILL); err != nil {
		p.t.Fatal(err)
	}
	p.wait()
}
