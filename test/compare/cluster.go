package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/internal/child"
	"github.com/kiloraft/kiloraft/test/compare/load"
	"github.com/kiloraft/kiloraft/test/internal/proxy"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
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

	// The part faults changes these before the nodes start.
	size  int
	proxy *proxy.Proxy // between the nodes; nil: none
	certs string       // their folder; "": no TLS

	spawning sync.Mutex // see processOf
}

// node is a process.
type node struct {
	*subprocess.Process
	address string // for clients
	peer    string // for other nodes; only of Kiloraft
	http    string // for profiles; only of Kiloraft
	binary  string
	args    []string
}

func newCluster() (*cluster, error) {
	dir, err := os.MkdirTemp("", "kiloraft-compare-")
	return &cluster{dir: dir, size: clusterNodes}, err
}

// start starts a node whose clients use address.
func (c *cluster) start(address, binary string, args ...string) error {
	c.spawning.Lock()
	defer c.spawning.Unlock()
	n := &node{address: address, binary: binary, args: args}
	if err := n.spawn(c.logPath(len(c.nodes))); err != nil {
		return err
	}
	c.nodes = append(c.nodes, n)
	return nil
}

// restart starts a node that has ended, with the same arguments.
func (c *cluster) restart(i int) error {
	c.spawning.Lock()
	defer c.spawning.Unlock()
	return c.nodes[i].spawn(c.logPath(i))
}

// processOf returns the ID of the process of a node, from 1, or 0. It is safe for concurrent use.
func (c *cluster) processOf(number int) int {
	c.spawning.Lock()
	defer c.spawning.Unlock()
	if number > len(c.nodes) {
		return 0
	}
	return c.nodes[number-1].ID()
}

// advertise returns the addresses at which the nodes reach one another.
func (c *cluster) advertise(listen []string) (list []string, err error) {
	list = slices.Clone(listen)
	for i := 0; c.proxy != nil && err == nil && i < len(list); i++ {
		list[i], err = c.proxy.ServeLoopback(i+1, listen[i], c.processOf)
	}
	return list, err
}

func (n *node) spawn(logPath string) error {
	cmd := subprocess.Command(context.Background(), n.binary, n.args...)
	// A process group of its own keeps Ctrl-C from the node: stop ends it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p, err := subprocess.Start(cmd, logPath)
	if err == nil {
		n.Process = p
	}
	return err
}

// kill ends a node as a crash does.
func (c *cluster) kill(i int) error {
	if _, err := c.peakMemory(); err != nil {
		return err
	}
	if err := c.nodes[i].Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-c.nodes[i].Ended()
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
		list = append(list, n.ID())
	}
	return list
}

// exitError returns an error if a node has ended, with the last line of its log.
func (c *cluster) exitError() error {
	for i, n := range c.nodes {
		if !n.Running() {
			return fmt.Errorf("node %d has ended (%v): %s", i+1, n.State(), subprocess.Tail(c.logPath(i), 1))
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
	var stopping sync.WaitGroup
	for _, n := range c.nodes {
		stopping.Go(func() { _ = n.Stop(syscall.SIGTERM, stopTimeout) })
	}
	stopping.Wait()
}

// stop ends all nodes and removes their data.
func (c *cluster) stop() error {
	c.terminate()
	if c.proxy != nil {
		c.proxy.Close()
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
