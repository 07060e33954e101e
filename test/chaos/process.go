package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// stopTimeout is how long a node may take to end after a signal.
const stopTimeout = 30 * time.Second

// node is a node of the cluster: its store, and a process that may run on it.
type node struct {
	number    int
	listen    string // address of the process
	advertise string // address for clients and other nodes: that of the proxy
	store     string
	log       string
	bootstrap bool   // the node has not been started yet, and the cluster will be created on it
	namespace string // network namespace; "": the command's own
	smallDisk bool   // the store is on a disk of its own, which can be filled

	mu          sync.Mutex
	binary      string              // of the next start
	process     *subprocess.Process // nil: the node is stopped
	exitAllowed bool                // the process may end by itself
	reserved    bool                // by a fault; see nemesis.reserve
}

// start starts the node's process unless it is running.
func (c *cluster) start(n *node) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process != nil && n.process.Running() {
		return nil
	}
	args := []string{n.binary, "start", "--certs-dir", c.certs, "--store", n.store, "--listen", n.listen, "--advertise", n.advertise, "--http", "", "--memory", nodeMemory}
	if !n.bootstrap {
		args = append(args, "--join", strings.Join(c.endpoints(), ","))
	}
	n.bootstrap = false
	if n.namespace != "" {
		args = append([]string{"ip", "netns", "exec", n.namespace}, args...)
	}
	log, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	fmt.Fprintf(log, "--- %s: %s started by chaos\n", time.Now().Format(time.RFC3339Nano), n.binary)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p, err := subprocess.Start(cmd, n.log)
	if err != nil {
		return fmt.Errorf("node %d: %w", n.number, err)
	}
	n.process = p
	go c.watch(n, p)
	return nil
}

// watch fails the run if the process ends by itself.
func (c *cluster) watch(n *node, p *subprocess.Process) {
	state := p.State()
	n.mu.Lock()
	byItself := n.process == p && !n.exitAllowed
	n.mu.Unlock()
	if byItself {
		c.failures.fail("node %d ended by itself (%v); the end of its log:\n%s", n.number, state, subprocess.Tail(n.log, 15))
	}
}

// running reports whether the process is running.
func (n *node) running() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process != nil && n.process.Running()
}

// allowExit sets whether the process may end by itself.
func (n *node) allowExit(end bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.exitAllowed = end
}

// signal sends a signal to the process, if there is one.
func (n *node) signal(sig syscall.Signal) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process != nil {
		_ = n.process.Signal(sig) // it may just have ended
	}
}

// stop sends a signal to the process and waits until it has ended.
func (c *cluster) stop(n *node, sig syscall.Signal) {
	n.mu.Lock()
	p := n.process
	n.process = nil
	n.mu.Unlock()
	if p == nil {
		return
	}
	if err := p.Stop(sig, stopTimeout); err != nil {
		c.failures.fail("node %d: %v", n.number, err)
	}
}
