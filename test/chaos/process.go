package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/internal/child"
)

// stopTimeout is how long a node may take to end after a signal.
const stopTimeout = 30 * time.Second

// starter starts processes on one thread that lives as long as the starter. The kernel kills
// children when the thread that started them ends.
type starter chan func()

func newStarter() starter {
	s := make(starter)
	go func() {
		runtime.LockOSThread()
		for f := range s {
			f()
		}
	}()
	return s
}

func (s starter) start(cmd *exec.Cmd) (err error) {
	done := make(chan struct{})
	s <- func() {
		err = cmd.Start()
		close(done)
	}
	<-done
	return err
}

// process is one incarnation of a node.
type process struct {
	cmd   *exec.Cmd
	ended chan struct{} // closed when the process has been reaped
}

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
	binary      string   // of the next start
	process     *process // nil: the node is stopped
	exitAllowed bool     // the process may end by itself
	reserved    bool     // by a fault; see nemesis.reserve
}

// start starts the node's process unless it is running.
func (c *cluster) start(n *node) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process != nil {
		select {
		case <-n.process.ended:
		default:
			return nil
		}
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
	defer log.Close() // the process has its own descriptor
	fmt.Fprintf(log, "--- %s: %s started by chaos\n", time.Now().Format(time.RFC3339Nano), n.binary)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	child.DieWithParent(cmd.SysProcAttr)
	if err := c.starter.start(cmd); err != nil {
		return fmt.Errorf("node %d: %w", n.number, err)
	}
	p := &process{cmd: cmd, ended: make(chan struct{})}
	n.process = p
	go c.watch(n, p)
	return nil
}

// watch reaps a process. It fails the run if the process ended by itself.
func (c *cluster) watch(n *node, p *process) {
	_ = p.cmd.Wait() // ProcessState has the result
	close(p.ended)
	n.mu.Lock()
	byItself := n.process == p && !n.exitAllowed
	n.mu.Unlock()
	if byItself {
		c.failures.fail("node %d ended by itself (%v); the end of its log:\n%s", n.number, p.cmd.ProcessState, lastLines(n.log, 15))
	}
}

// running reports whether the process is running.
func (n *node) running() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process == nil {
		return false
	}
	select {
	case <-n.process.ended:
		return false
	default:
		return true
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
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process != nil {
		_ = n.process.cmd.Process.Signal(sig) // it may just have ended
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
	_ = p.cmd.Process.Signal(sig)
	timeout := time.NewTimer(stopTimeout)
	defer timeout.Stop()
	select {
	case <-p.ended:
	case <-timeout.C:
		c.failures.fail("node %d did not end within %v of %v", n.number, stopTimeout, sig)
		_ = p.cmd.Process.Kill()
		<-p.ended
	}
}

// lastLines returns the end of a file.
func lastLines(name string, count int) string {
	text, err := os.ReadFile(name)
	if err != nil {
		return err.Error()
	}
	lines := bytes.Split(bytes.TrimRight(text, "\n"), []byte("\n"))
	return string(bytes.Join(lines[max(0, len(lines)-count):], []byte("\n")))
}
