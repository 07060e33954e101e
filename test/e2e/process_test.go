package e2e

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/porttest"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// process is a node that runs as a process. It can be stopped and started again.
type process struct {
	t       *testing.T
	name    string
	store   string
	address string
	http    string // "": no HTTP port
	log     string // file with stdout and stderr of all starts
	args    []string
	wrapper []string // a command that runs the node's; nil: none

	last atomic.Pointer[subprocess.Process] // of the last start
}

// newProcess returns a node that is not started. ports are its address and its HTTP address.
func newProcess(t *testing.T, name, store string, ports []string, flags ...string) *process {
	p := &process{t: t, name: name, store: store, address: ports[0], http: ports[1], log: store + ".log"}
	p.args = append([]string{"start", "--store", store, "--listen", p.address, "--http", p.http}, flags...)
	return p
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
	command := slices.Concat(p.wrapper, []string{binaryPath}, p.args)
	started, err := subprocess.Start(exec.Command(command[0], command[1:]...), p.log)
	if err != nil {
		p.t.Fatal(err)
	}
	p.last.Store(started)
}

// signal sends a signal and waits until the process has exited.
func (p *process) signal(sig syscall.Signal) {
	p.t.Helper()
	if last := p.last.Load(); last != nil {
		if err := last.Stop(sig, 30*time.Second); err != nil {
			p.t.Errorf("%s: %v", p.name, err)
		}
	}
}

func (p *process) kill() { p.signal(syscall.SIGKILL) }

// exited returns a channel that is closed when the process has exited for any reason.
func (p *process) exited() <-chan struct{} { return p.last.Load().Ended() }

// waitExit waits until the process exits by itself.
func (p *process) waitExit() {
	p.t.Helper()
	if !p.last.Load().EndsWithin(30 * time.Second) {
		p.t.Fatalf("%s still runs:\n%s", p.name, subprocess.Tail(p.log, 20))
	}
}

// waitLog waits until the node's log contains text.
func (p *process) waitLog(text string) {
	p.t.Helper()
	if _, err := p.last.Load().AwaitLog(20*time.Second, text); err != nil {
		p.t.Errorf("%s: %v:\n%s", p.name, err, subprocess.Tail(p.log, 20))
	}
}

// metrics returns the node's /metrics.
func (p *process) metrics() (string, error) {
	r, err := http.Get("http://" + p.http + "/metrics")
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	return string(body), err
}

// metric returns the value of one metric without labels.
func (p *process) metric(name string) float64 {
	p.t.Helper()
	v, found := p.findMetric(name)
	if !found {
		p.t.Fatalf("%s is not in /metrics of %s", name, p.name)
	}
	return v
}

// findMetric does not find a metric while the process does not answer, or has not opened its store yet.
func (p *process) findMetric(name string) (v float64, found bool) {
	p.t.Helper()
	all, err := p.metrics()
	if err != nil {
		return 0, false
	}
	for line := range strings.Lines(all) {
		if text, ok := strings.CutPrefix(strings.TrimSpace(line), name+" "); ok {
			if v, err = strconv.ParseFloat(text, 64); err != nil {
				p.t.Fatal(err)
			}
			return v, true
		}
	}
	return 0, false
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
