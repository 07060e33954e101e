package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/internal/child"
)

// nodeStopTimeout is the time that the node has to stop before it is killed.
const nodeStopTimeout = 10 * time.Second

// joiningNode is a node that joins the demo's cluster.
type joiningNode struct {
	dir    string
	began  time.Time
	cmd    *exec.Cmd
	exited chan struct{} // closed when the process has ended
}

// startNode starts a node. The caller stops it.
func startNode(endpoints []string) (*joiningNode, error) {
	dir, err := os.MkdirTemp("", "kiloraft-elastic-")
	if err != nil {
		return nil, err
	}
	n := &joiningNode{dir: dir, began: time.Now(), exited: make(chan struct{})}
	if err := n.start(strings.Join(endpoints, ",")); err != nil {
		_ = os.RemoveAll(dir)
		return nil, fmt.Errorf("starting a node: %w", err)
	}
	return n, nil
}

func (n *joiningNode) start(join string) error {
	address, release, err := child.HoldPort()
	if err != nil {
		return err
	}
	log, err := os.Create(n.logPath())
	if err != nil {
		return err
	}
	defer log.Close() // the process has a copy
	// The demo puts its own kiloraft first in PATH. The node stays in the process group of this
	// command, so that the demo can kill both.
	n.cmd = exec.Command("kiloraft", "start", "--insecure", "--store", filepath.Join(n.dir, "store"), "--listen", address, "--http", "", "--join", join)
	n.cmd.Env = withoutFlagVariables()
	n.cmd.Stdout, n.cmd.Stderr = log, log
	n.cmd.SysProcAttr = &syscall.SysProcAttr{}
	child.DieWithParent(n.cmd.SysProcAttr)
	if err := n.cmd.Start(); err != nil {
		return err
	}
	go func() {
		_ = n.cmd.Wait() // exitReason has the result
		release()
		close(n.exited)
	}()
	return nil
}

func (n *joiningNode) logPath() string { return filepath.Join(n.dir, "log") }

// hasExited reports whether the process has ended.
func (n *joiningNode) hasExited() bool {
	select {
	case <-n.exited:
		return true
	default:
		return false
	}
}

// exitReason returns how the process ended, and the last line of its log.
func (n *joiningNode) exitReason() string {
	text, _ := os.ReadFile(n.logPath())
	lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
	return fmt.Sprintf("%v: %s", n.cmd.ProcessState, lines[len(lines)-1])
}

// stop stops the node and removes its data.
func (n *joiningNode) stop() {
	_ = n.cmd.Process.Signal(syscall.SIGTERM)
	timeout := time.NewTimer(nodeStopTimeout)
	defer timeout.Stop()
	select {
	case <-n.exited:
	case <-timeout.C:
		_ = n.cmd.Process.Kill()
		<-n.exited
	}
	if err := os.RemoveAll(n.dir); err != nil {
		fmt.Fprintln(os.Stderr, "elastic:", err)
	}
}
