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
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	clusterNodes = 3
	stopTimeout  = 10 * time.Second // then a node is killed
	pollInterval = 200 * time.Millisecond

	restingCoreShare = 0.1 // of all nodes together
)

// cluster is three processes with their data in a temporary folder.
type cluster struct {
	dir          string
	nodes        []*node
	releasePorts []func()
	peakBytes    uint64 // see peakMemory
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
	n := &node{address: address}
	if err := n.spawn(c.logPath(len(c.nodes)), binary, args); err != nil {
		return err
	}
	c.nodes = append(c.nodes, n)
	return nil
}

// restart starts a node that has ended, with the same arguments.
func (c *cluster) restart(i int) error {
	n := c.nodes[i]
	return n.spawn(c.logPath(i), n.cmd.Path, n.cmd.Args[1:])
}

func (n *node) spawn(logPath, binary string, args []string) error {
	log, err := os.OpenFile(logPath, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o666)
	if err != nil {
		return err
	}
	defer log.Close() // the process has a copy
	cmd, exited := exec.Command(binary, args...), make(chan struct{})
	cmd.Stdout, cmd.Stderr, cmd.Env = log, log, withoutFlagVariables()
	// A process group of its own keeps Ctrl-C from the node: stop ends it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	child.DieWithParent(cmd.SysProcAttr)
	if err := cmd.Start(); err != nil {
		return err
	}
	n.cmd, n.exited = cmd, exited
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		close(exited)
	}()
	return nil
}

// kill ends a node as a crash does.
func (c *cluster) kill(i int) error {
	if _, err := c.peakMemory(); err != nil {
		return err
	}
	if err := c.nodes[i].cmd.Process.Kill(); err != nil {
		return err
	}
	<-c.nodes[i].exited
	return nil
}

// peakMemory returns the most bytes that one node had resident. That includes the processes that an earlier call has seen.
func (c *cluster) peakMemory() (uint64, error) {
	for _, process := range c.processes() {
		usage, err := load.ReadUsage([]int{process})
		if err != nil {
			return 0, err
		}
		c.peakBytes = max(c.peakBytes, usage.PeakMemory)
	}
	return c.peakBytes, nil
}

// awaitRest waits until the nodes have done the compactions that an earlier load has left, or for a time.
func (c *cluster) awaitRest(ctx context.Context, most time.Duration) error {
	const interval = time.Second
	for range most / interval {
		if share, err := c.coreShare(ctx, interval); err != nil || share < restingCoreShare {
			return err
		}
	}
	return nil
}

// coreShare waits, and returns how much of a core all nodes have used in that time.
func (c *cluster) coreShare(ctx context.Context, d time.Duration) (float64, error) {
	before, err := load.ReadUsage(c.processes())
	if err != nil {
		return 0, err
	}
	if !bench.Sleep(ctx, d) {
		return 0, ctx.Err()
	}
	after, err := load.ReadUsage(c.processes())
	return after.Since(before).CPU.Seconds() / d.Seconds(), err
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

// terminate asks all nodes to stop, and waits until they have.
func (c *cluster) terminate() {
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
}

// stop ends all nodes and removes their data.
func (c *cluster) stop() error {
	c.terminate()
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
