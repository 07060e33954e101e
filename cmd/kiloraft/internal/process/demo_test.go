package process

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

// syncBuffer is a buffer that several goroutines may use.
type syncBuffer struct {
	mu      sync.Mutex
	text    strings.Builder
	onWrite func(text string)
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text.Write(p)
	if b.onWrite != nil {
		b.onWrite(b.text.String())
	}
	return len(p), nil
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// useFakeNodes makes demos start fake nodes, of a kind that runFakeNode knows. It fails the test
// if a demo leaves anything in the folder for temporary files.
func useFakeNodes(t *testing.T, fake string) {
	t.Helper()
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	t.Setenv(fakeNodeVariable, fake)
	t.Cleanup(func() {
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("the demo left %v behind, %v", left, err)
		}
	})
}

func TestDemoExec(t *testing.T) {
	useFakeNodes(t, "fine")
	t.Setenv("KILORAFT_MEMORY", "nonsense") // for nodes that the user starts, not for those of a demo
	c := clitest.Command{}
	r := c.Run(t, "demo", "--nodes", "2", "--shards", "4", "--exec", `printf '%s|%s' "$KILORAFT_ENDPOINTS" "$(readlink "$(command -v kiloraft)")"; exit 5`)
	if r.Code != 5 || r.Stderr != "" {
		t.Fatalf("demo: %+v", r)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	endpoints, path, _ := strings.Cut(r.Stdout, "|")
	if len(strings.Split(endpoints, ",")) != 2 || !strings.HasPrefix(endpoints, "127.0.0.1:") || path != self { // which is kiloraft.test
		t.Errorf("the command saw endpoints %q, and kiloraft was %q", endpoints, path)
	}
	c.Run(t, "demo", "--nodes", "1", "--exec", "kill -KILL $$").Fails(t, 128+9)
	c.Run(t, "demo", "--nodes", "1", "--exec", "true").Is(t, cli.ExitDone, "", "")
}

// The command of a secure demo gets the demo's certificates, not those in the environment.
func TestSecureDemo(t *testing.T) {
	useFakeNodes(t, "fine")
	t.Setenv("KILORAFT_CERTS_DIR", "of-another-cluster")
	t.Setenv("KILORAFT_CLIENT", "somebody")
	r := clitest.Command{}.Run(t, "demo", "--nodes", "2", "--secure", "--exec", `ls "$KILORAFT_CERTS_DIR"; echo "client=$KILORAFT_CLIENT"`)
	r.Is(t, cli.ExitDone, "ca.crt\nca.key\nclient.demo.crt\nclient.demo.key\nnode.crt\nnode.key\nclient=\n", "")
	r = clitest.Command{}.Run(t, "demo", "--nodes", "1", "--exec", `echo "certs=$KILORAFT_CERTS_DIR"`)
	r.Prints(t, "certs=\n")
}

// interruptDemo runs a demo of fake nodes, presses Ctrl-C when it has printed a text, and returns its result.
func interruptDemo(t *testing.T, after string, wantCode int, flags ...string) clitest.Result {
	t.Helper()
	useFakeNodes(t, "fine")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stdout, stderr := &syncBuffer{onWrite: func(text string) {
		if strings.Contains(text, after) {
			cancel()
		}
	}}, &syncBuffer{}
	cc := cli.New(clitest.Build, strings.NewReader(""), stdout, stderr, func(string) (string, bool) { return "", false })
	if code := cc.Run(ctx, Commands(cc, nil), append([]string{"demo"}, flags...)); code != wantCode {
		t.Errorf("exit %d, want %d: %s", code, wantCode, stderr)
	}
	return clitest.Result{Code: wantCode, Stdout: stdout.String(), Stderr: stderr.String()}
}

func TestSecureDemoPrintsInstructions(t *testing.T) {
	r := interruptDemo(t, "Ctrl-C stops the cluster.", cli.ExitDone, "--nodes", "1", "--secure")
	r.Succeeds(t, "https://127.0.0.1:", "\n  export KILORAFT_CERTS_DIR="+os.TempDir(), "/certs\n", "The console: https://127.0.0.1:", "openssl pkcs12")
}

func TestDemoInATerminalStartsWithOneShard(t *testing.T) {
	useFakeNodes(t, "fine")
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	c := clitest.Command{Terminal: true}
	c.RunContext(t, interrupted, "demo").Succeeds(t, "3 nodes, 1 shard,")
	c.RunContext(t, interrupted, "demo", "--shards", "8").Succeeds(t, "3 nodes, 8 shards,")
}

func TestDemoUntilInterrupted(t *testing.T) {
	r := interruptDemo(t, "Ctrl-C stops the cluster.", cli.ExitDone)
	r.Succeeds(t, "kiloraft demo: 3 nodes, 8 shards, data in a temporary directory (removed on exit)\n\n  node 1  127.0.0.1:",
		"\n  node 3  127.0.0.1:", "0 leaders\n", "1 leader\n", "The console: http://127.0.0.1:", "/console/\n", "export KILORAFT_ENDPOINTS=127.0.0.1:", "kv put hello world\n", "\n  etcdctl --endpoints 127.0.0.1:")
}

// The exit code is the command's own. The shell runs its trap after its child has ended, so the signal must reach the child, too.
func TestDemoInterruptedWhileACommandRuns(t *testing.T) {
	interruptDemo(t, "ready", 9, "--nodes", "1", "--exec", `trap 'exit 9' TERM; sh -c 'echo ready; exec sleep 1000'; exit 3`)
}

func TestDemoShowsWhyANodeFailed(t *testing.T) {
	useFakeNodes(t, "broken")
	r := clitest.Command{}.Run(t, "demo", "--nodes", "2", "--exec", "true")
	r.Fails(t, cli.ExitFailed, "node 2 has exited (exit status 1):\nkiloraft: start: store is broken on purpose\n")
}

func TestLastLines(t *testing.T) {
	name := filepath.Join(t.TempDir(), "log")
	if got := lastLines(name, 3); got != "" {
		t.Errorf("of no file: %q", got)
	}
	if err := os.WriteFile(name, []byte(strings.Repeat("early\n", 10_000)+"a\nb\nc\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := lastLines(name, 2); got != "b\nc" {
		t.Errorf("got %q", got)
	}
}
