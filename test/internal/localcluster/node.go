package localcluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// stopTimeout is the time that a process has to end after a signal.
const stopTimeout = 30 * time.Second

// Node is a store with its addresses, on which one process after the other runs. Its methods are safe for concurrent use.
type Node struct {
	Store     string
	LogFile   string   // has the output of all starts
	Address   string   // on which it listens
	Advertise string   // "": Address
	HTTP      string   // "": no HTTP port
	Flags     []string // of every start
	Wrapper   []string // a command that runs the node's; nil: none
	Detached  bool     // it has a process group of its own, so Ctrl-C does not reach it

	last atomic.Pointer[subprocess.Process]
}

func (n *Node) node() *Node { return n }

// Endpoint returns the address for clients and other nodes.
func (n *Node) Endpoint() string { return cmp.Or(n.Advertise, n.Address) }

// Args returns the arguments of `kiloraft start`, with further flags.
func (n *Node) Args(flags ...string) []string {
	args := []string{"start", "--store", n.Store, "--listen", n.Address, "--http", n.HTTP}
	if n.Advertise != "" {
		args = append(args, "--advertise", n.Advertise)
	}
	return slices.Concat(args, n.Flags, flags)
}

// Start starts a binary of Kiloraft. The flags are for this start alone.
func (n *Node) Start(binary string, flags ...string) error {
	return n.Exec(binary, n.Args(flags...)...)
}

// Exec starts any program as the node's process.
func (n *Node) Exec(program string, args ...string) error {
	words := slices.Concat(n.Wrapper, []string{program}, args)
	cmd := subprocess.Command(context.Background(), words[0], words[1:]...)
	cmd.SysProcAttr.Setpgid = n.Detached
	p, err := subprocess.Start(cmd, n.LogFile)
	if err == nil {
		n.last.Store(p)
	}
	return err
}

// Process returns the process of the last start, or nil.
func (n *Node) Process() *subprocess.Process { return n.last.Load() }

// Running reports whether the node has a process. A paused one counts.
func (n *Node) Running() bool { return n.Process() != nil && n.Process().Running() }

// ProcessID returns the ID of the node's process, or 0 if none runs.
func (n *Node) ProcessID() int {
	if !n.Running() {
		return 0
	}
	return n.Process().ID()
}

// ExitError returns nil while the process of the last start runs. Afterwards it tells how that has ended.
func (n *Node) ExitError() error {
	if n.Running() {
		return nil
	}
	return fmt.Errorf("the node at %s has ended (%v): %s", n.Address, n.Process().State(), n.Tail(1))
}

// Stop sends a signal and waits for the end. If that takes very long, it kills the process and returns an error. It does
// nothing if no process runs.
func (n *Node) Stop(signal syscall.Signal) error {
	if !n.Running() {
		return nil
	}
	return n.Process().Stop(signal, stopTimeout)
}

// Kill ends the node's process, if one runs, as a crash does.
func (n *Node) Kill() { _ = n.Stop(syscall.SIGKILL) }

// Tail returns the last lines of the log.
func (n *Node) Tail(lines int) string { return subprocess.Tail(n.LogFile, lines) }

var httpClient = &http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}

// Get gets a path from the HTTP port, in plaintext. It returns an error unless the status is 200.
func (n *Node) Get(path string) (string, error) { return get("http://" + n.HTTP + path) }

func get(url string) (string, error) {
	r, err := httpClient.Get(url)
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, r.Status, body)
	}
	return string(body), err
}

// Metric returns the value of a metric. The name includes its labels. A node has few metrics until it has opened its store.
func (n *Node) Metric(name string) (float64, error) {
	all, err := ReadMetrics("http://" + n.HTTP + "/metrics")
	if err != nil {
		return 0, err
	}
	value, found := all[name]
	if !found {
		return 0, fmt.Errorf("the node at %s has no metric %s", n.Address, name)
	}
	return value, nil
}

// ReadMetrics returns all metrics at a URL, by their names with labels.
func ReadMetrics(url string) (map[string]float64, error) {
	text, err := get(url)
	if err != nil {
		return nil, err
	}
	metrics := map[string]float64{}
	for line := range strings.SplitSeq(text, "\n") {
		space := strings.LastIndexByte(line, ' ') // a label may have spaces, too
		if space < 0 || line[0] == '#' {
			continue
		}
		if metrics[line[:space]], err = strconv.ParseFloat(line[space+1:], 64); err != nil {
			return nil, fmt.Errorf("%s: %w", url, err)
		}
	}
	return metrics, nil
}
