package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/compare/load"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/internal/proxy"
)

const (
	clusterNodes = 3
	pollInterval = 200 * time.Millisecond

	restingCoreShare = 0.1 // of all nodes together
)

// cluster is three processes with their data in a temporary folder.
type cluster struct {
	localcluster.Cluster[*node]
	peakBytes uint64 // see peakMemory
	etcdOnly  bool   // a node's Address serves only etcd's API

	// Some parts change these before the nodes start.
	wrapper []string // a command that runs each node; nil: none
	size    int
	proxy   *proxy.Proxy // between the nodes; nil: none
	certs   string       // their folder; "": no TLS

	nodeWrappers map[int][]string // by index; each runs its node inside wrapper
	initFlags    []string         // further flags of `kiloraft init`
	etcdFlags    []string         // further flags of etcd and of `kiloraft etcd`

	spawning sync.Mutex // see processOf
}

// node is a process of etcd or Kiloraft. Clients use its Address.
type node struct {
	localcluster.Node
	binary string
	args   []string
}

func newCluster() (*cluster, error) {
	dir, err := os.MkdirTemp("", "kiloraft-compare-")
	return &cluster{Cluster: localcluster.Cluster[*node]{Dir: dir, Detached: true}, size: clusterNodes}, err
}

// start adds a node and starts it.
func (c *cluster) start(n *node) error {
	c.spawning.Lock()
	defer c.spawning.Unlock()
	n.Wrapper = slices.Concat(c.wrapper, c.nodeWrappers[len(c.Nodes)])
	return errors.Join(c.Add(n), n.Exec(n.binary, n.args...))
}

// restart starts a node that has ended, with the same arguments.
func (c *cluster) restart(i int) error {
	c.spawning.Lock()
	defer c.spawning.Unlock()
	return c.Nodes[i].Exec(c.Nodes[i].binary, c.Nodes[i].args...)
}

// processOf returns the ID of the process of a node, from 1, or 0. It is safe for concurrent use.
func (c *cluster) processOf(number int) int {
	c.spawning.Lock()
	defer c.spawning.Unlock()
	if number > len(c.Nodes) {
		return 0
	}
	return c.Nodes[number-1].ProcessID()
}

// addProxy makes the nodes that start later reach one another through a proxy.
func (c *cluster) addProxy() { c.proxy = proxy.New(c.size, rand.New(rand.NewPCG(0, 0))) }

// links returns all links between nodes.
func (c *cluster) links() (links []proxy.Link) {
	for i := 1; i < c.size; i++ {
		for j := i + 1; j <= c.size; j++ {
			links = append(links, proxy.Between([]int{i}, []int{j})...)
		}
	}
	return links
}

// advertise returns the addresses at which the nodes reach one another.
func (c *cluster) advertise(listen []string) (list []string, err error) {
	list = slices.Clone(listen)
	for i := 0; c.proxy != nil && err == nil && i < len(list); i++ {
		list[i], err = c.proxy.ServeLoopback(i+1, listen[i], c.processOf)
	}
	return list, err
}

// kill ends a node as a crash does.
func (c *cluster) kill(i int) error {
	if _, err := c.peakMemory(); err != nil {
		return err
	}
	err := c.Nodes[i].ExitError()
	c.Nodes[i].Kill()
	return err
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

// endpoints returns the addresses for clients, which bypass the proxy.
func (c *cluster) endpoints() (list []string) {
	for _, n := range c.Nodes {
		list = append(list, n.Address)
	}
	return list
}

func (c *cluster) store(i int) string { return filepath.Join(c.Dir, fmt.Sprint("store", i+1)) }
func (c *cluster) processes() (list []int) {
	for _, n := range c.Nodes {
		list = append(list, n.Process().ID())
	}
	return list
}

// exitError returns an error if a node has ended.
func (c *cluster) exitError() (err error) {
	for _, n := range c.Nodes {
		err = cmp.Or(err, n.ExitError())
	}
	return err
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
	c.Stop(syscall.SIGTERM)
	if c.proxy != nil {
		c.proxy.Close()
	}
	c.Close()
	return os.RemoveAll(c.Dir)
}

// reserveAddresses returns loopback addresses that belong to the cluster until it is stopped.
func (c *cluster) reserveAddresses(count int) (list []string, err error) {
	for range count {
		address, err := c.Reserve()
		if err != nil {
			return nil, err
		}
		list = append(list, address)
	}
	return list, nil
}

// hasNewestVersion reports whether the newest cluster version is active on all nodes of a Kiloraft.
func (c *cluster) hasNewestVersion(context.Context) bool {
	return !slices.ContainsFunc(c.Nodes, func(n *node) bool {
		active, err1 := n.Metric("kiloraft_cluster_version_active")
		newest, err2 := n.Metric("kiloraft_cluster_version_newest")
		return err1 != nil || err2 != nil || active != newest
	})
}
