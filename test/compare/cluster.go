package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/internal/child"
)

const (
	clusterNodes = 3
	stopTimeout  = 10 * time.Second // then a node is killed
	pollInterval = 200 * time.Millisecond
)

// cluster is three processes with their data in a temporary folder.
type cluster struct {
	dir          string
	nodes        []*node
	releasePorts []func()
}

// node is a process.
type node struct {
	address string // for clients
	http    string // for profiles; only of Kiloraft
	cmd     *exec.Cmd
	exited  chan struct{} // closed when the process has ended
}

func newCluster() (*cluster, error) {
	dir, err := os.MkdirTemp("", "kiloraft-compare-")
	return &cluster{dir: dir}, err
}

// start starts a node whose clients use address.
func (c *cluster) start(address, binary string, args ...string) error {
	log, err := os.Create(c.logPath(len(c.nodes)))
	if err != nil {
		return err
	}
	defer log.Close() // the process has a copy
	n := &node{address: address, cmd: exec.Command(binary, args...), exited: make(chan struct{})}
	n.cmd.Stdout, n.cmd.Stderr, n.cmd.Env = log, log, withoutFlagVariables()
	// A process group of its own keeps Ctrl-C from the node: stop ends it.
	n.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	child.DieWithParent(n.cmd.SysProcAttr)
	if err := n.cmd.Start(); err != nil {
		return err
	}
	c.nodes = append(c.nodes, n)
	go func() {
		_ = n.cmd.Wait() // ProcessState has the result
		close(n.exited)
	}()
	return nil
}

func (c *cluster) store(i int) string   { return filepath.Join(c.dir, fmt.Sprintf("node%d", i+1)) }
func (c *cluster) logPath(i int) string { return c.store(i) + ".log" }

func (c *cluster) endpoints() (list []string) {
	for _, n := range c.nodes {
		list = append(list, n.address)
	}
	return list
}

func (c *cluster) processes() (list []int) {
	for _, n := range c.nodes {
		list = append(list, n.cmd.Process.Pid)
	}
	return list
}

// exitError returns an error if a node has ended, with the last line of its log.
func (c *cluster) exitError() error {
	for i, n := range c.nodes {
		select {
		case <-n.exited:
			text, _ := os.ReadFile(c.logPath(i))
			lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
			return fmt.Errorf("node %d has ended (%v): %s", i+1, n.cmd.ProcessState, lines[len(lines)-1])
		default:
		}
	}
	return nil
}

// waitUntil polls until ready reports true, a node ends, or the timeout is over.
func (c *cluster) waitUntil(ctx context.Context, timeout time.Duration, ready func(context.Context) bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for !ready(ctx) {
		if err := c.exitError(); err != nil {
			return err
		}
		if !bench.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
	return nil
}

// stop ends all nodes and removes their data.
func (c *cluster) stop() error {
	for _, n := range c.nodes {
		_ = n.cmd.Process.Signal(syscall.SIGTERM) // fails only if it has ended
	}
	timeout, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	for _, n := range c.nodes {
		select {
		case <-n.exited:
		case <-timeout.Done():
			_ = n.cmd.Process.Kill()
			<-n.exited
		}
	}
	for _, release := range c.releasePorts {
		release()
	}
	return os.RemoveAll(c.dir)
}

// reserveAddresses returns loopback addresses that belong to the cluster until it is stopped.
func (c *cluster) reserveAddresses(count int) (list []string, err error) {
	for range count {
		address, release, err := child.HoldPort()
		if err != nil {
			return nil, err
		}
		list, c.releasePorts = append(list, address), append(c.releasePorts, release)
	}
	return list, nil
}

// withoutFlagVariables returns the environment without the variables of kiloraft's flags.
func withoutFlagVariables() []string {
	return slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, "KILORAFT_") })
}
