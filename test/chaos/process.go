package main

import (
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// stopTimeout is how long a node may take to end after a signal.
const stopTimeout = 30 * time.Second

// node is a node of the cluster. It advertises the address of the proxy.
type node struct {
	localcluster.Node
	number    int
	bootstrap bool // the node has not been started yet, and the cluster will be created on it
	smallDisk bool // the store is on a disk of its own, which can be filled

	mu          sync.Mutex
	binary      string              // of the next start
	watched     *subprocess.Process // nil: the node is stopped
	exitAllowed bool                // the process may end by itself
	reserved    bool                // by a fault; see nemesis.reserve
}

// start starts the node's process unless it is running.
func (c *cluster) start(n *node) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.Running() {
		return nil
	}
	var flags []string
	if !n.bootstrap {
		flags = []string{"--join", c.EndpointList()}
	}
	n.bootstrap = false
	log, err := os.OpenFile(n.LogFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	fmt.Fprintf(log, "--- %s: %s started by chaos\n", time.Now().Format(time.RFC3339Nano), n.binary)
	if err := n.Start(n.binary, flags...); err != nil {
		return fmt.Errorf("node %d: %w", n.number, err)
	}
	n.watched = n.Process()
	go c.watch(n, n.watched)
	return nil
}

// watch fails the run if the process ends by itself.
func (c *cluster) watch(n *node, p *subprocess.Process) {
	state := p.State()
	n.mu.Lock()
	byItself := n.watched == p && !n.exitAllowed
	n.mu.Unlock()
	if byItself {
		c.failures.fail("node %d ended by itself (%v); the end of its log:\n%s", n.number, state, n.Tail(15))
	}
}

// allowExit sets whether the process may end by itself.
func (n *node) allowExit(end bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.exitAllowed = end
}

// signal sends a signal to the process, if there is one.
func (n *node) signal(sig syscall.Signal) {
	if p := n.Process(); p != nil {
		_ = p.Signal(sig) // it may have ended
	}
}

// stop sends a signal to the process and waits until it has ended.
func (c *cluster) stop(n *node, sig syscall.Signal) {
	n.mu.Lock()
	n.watched = nil
	n.mu.Unlock()
	if err := n.Stop(sig); err != nil {
		c.failures.fail("node %d: %v", n.number, err)
	}
}
