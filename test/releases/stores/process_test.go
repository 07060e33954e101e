//go:build releases

package stores

import (
	"strings"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// process is a running `kiloraft start`.
type process struct {
	*subprocess.Process
	t *testing.T
}

func startNode(t *testing.T, binary, store, address string, args ...string) *process {
	t.Helper()
	args = append([]string{"start", "--insecure", "--store", store, "--listen", address, "--http", ""}, args...)
	return &process{subprocess.StartInTest(t, subprocess.Command(t.Context(), binary, args...)), t}
}

func (p *process) awaitLog(text string) {
	p.t.Helper()
	if _, err := p.AwaitLog(releasetest.Patience, text); err != nil || !p.Running() {
		p.t.Fatalf("want a running node that has logged %q: %v", text, err)
	}
}

// signal does nothing to a process that has ended.
func (p *process) signal(s syscall.Signal) { _ = p.Signal(s) }

// wait returns the exit code.
func (p *process) wait() int {
	p.t.Helper()
	if !p.EndsWithin(releasetest.Patience) {
		p.t.Fatal("the node does not end")
	}
	return p.State().ExitCode()
}

// expectRefusal expects that the node fails by itself, and says why.
func (p *process) expectRefusal(reason string) {
	p.t.Helper()
	if code := p.wait(); code == 0 || !strings.Contains(p.Log(), reason) {
		p.t.Errorf("exit code %d, want a refusal with %q", code, reason)
	}
}
