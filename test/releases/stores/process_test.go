//go:build releases

package stores

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/child"
)

// process is a running `kiloraft start`.
type process struct {
	t     *testing.T
	cmd   *exec.Cmd
	path  string // of the log
	ended chan struct{}
}

func startNode(t *testing.T, binary, store, address string, args ...string) *process {
	t.Helper()
	log, err := os.CreateTemp(t.TempDir(), "log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := command(t.Context(), binary, append([]string{"start", "--insecure", "--store", store, "--listen", address, "--http", ""}, args...)...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{}
	child.DieWithParent(cmd.SysProcAttr)
	p := &process{t: t, cmd: cmd, path: log.Name(), ended: make(chan struct{})}
	started := make(chan error)
	go func() {
		defer close(p.ended)
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if started <- err; err == nil {
			_ = cmd.Wait() // tests read ProcessState
		}
	}()
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if <-p.ended; t.Failed() {
			text := p.log()
			t.Logf("%s on %s:\n%s", binary, store, text[max(0, len(text)-2000):])
		}
	})
	return p
}

func (p *process) log() string {
	text, _ := os.ReadFile(p.path) // what is missing fails the test that looks for it
	return string(text)
}

func (p *process) awaitLog(text string) {
	p.t.Helper()
	eventually(p.t, func() error {
		select {
		case <-p.ended:
			p.t.Fatalf("the node has ended before it logged %q", text)
		default:
		}
		if !strings.Contains(p.log(), text) {
			return fmt.Errorf("the node has not logged %q", text)
		}
		return nil
	})
}

// signal does nothing to a process that has ended.
func (p *process) signal(s syscall.Signal) { _ = p.cmd.Process.Signal(s) }

// wait returns the exit code.
func (p *process) wait() int {
	p.t.Helper()
	select {
	case <-p.ended:
	case <-time.After(patience):
		p.t.Fatal("the node does not end")
	}
	return p.cmd.ProcessState.ExitCode()
}

// expectRefusal expects that the node fails by itself, and says why.
func (p *process) expectRefusal(reason string) {
	p.t.Helper()
	if code := p.wait(); code == 0 || !strings.Contains(p.log(), reason) {
		p.t.Errorf("exit code %d, want a refusal with %q", code, reason)
	}
}
