package e2e

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// process is a node whose methods fail the test.
type process struct {
	localcluster.Node
	t    *testing.T
	name string
}

// newProcess returns a node that is not started. ports are its address and its HTTP address.
func newProcess(t *testing.T, name, store string, ports []string, flags ...string) *process {
	return &process{localcluster.Node{Store: store, LogFile: store + ".log", Address: ports[0], HTTP: ports[1], Flags: flags}, t, name}
}

// freePorts reserves n loopback addresses that nothing listens on.
func freePorts(t *testing.T, n int) []string {
	t.Helper()
	addresses := make([]string, n)
	for i := range addresses {
		addresses[i] = porttest.Reserve(t)
	}
	return addresses
}

func (p *process) start() {
	p.t.Helper()
	if err := p.Start(binaryPath); err != nil {
		p.t.Fatal(err)
	}
}

// signal sends a signal and waits until the process has exited.
func (p *process) signal(sig syscall.Signal) {
	p.t.Helper()
	if err := p.Stop(sig); err != nil {
		p.t.Errorf("%s: %v", p.name, err)
	}
}

// waitExit waits until the process exits by itself.
func (p *process) waitExit() {
	p.t.Helper()
	if !p.Process().EndsWithin(30 * time.Second) {
		p.t.Fatalf("%s still runs:\n%s", p.name, p.Tail(20))
	}
}

// waitLog waits until the node's log contains text.
func (p *process) waitLog(text string) {
	p.t.Helper()
	if _, err := p.Process().AwaitLog(20*time.Second, text); err != nil {
		p.t.Errorf("%s: %v:\n%s", p.name, err, p.Tail(20))
	}
}

// metric returns the value of a metric that the node must have.
func (p *process) metric(name string) float64 {
	p.t.Helper()
	v, err := p.Metric(name)
	if err != nil {
		p.t.Fatal(err)
	}
	return v
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func writeFile(t *testing.T, name, content string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}
