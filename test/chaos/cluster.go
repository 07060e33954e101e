package main

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/internal/child"
	"github.com/kiloraft/kiloraft/test/internal/proxy"
)

const (
	// keyRanges is the number of key ranges with clients of their own. Each is one shard at
	// first.
	keyRanges  = 8
	nodeMemory = "64MiB"
	// diskBytes is the size of a small disk.
	diskBytes = 512 << 20
	// chaosClient is the name in the clients' certificate.
	chaosClient = "chaos"
	peerPort    = "7400"
)

// cluster is all nodes and the network between them.
type cluster struct {
	binary     string // of the command line
	upgrading  bool   // the run has --upgrade
	dir        string
	certs      string
	namespaced bool // every node has a network namespace
	nodes      []*node
	proxy      *proxy.Proxy
	netns      *netnsNetwork // nil unless namespaced
	failures   *failures

	census        shardCensus
	newestVersion atomic.Bool // it is active on all nodes

	releasePorts []func() // of the nodes on loopback
}

// newCluster prepares the network and the certificates. It starts no node.
func newCluster(cfg config, dir string, fs *failures, rnd *rand.Rand) (*cluster, error) {
	c := &cluster{binary: cfg.binary, upgrading: cfg.old != nil, dir: dir, certs: filepath.Join(dir, "certs"), namespaced: cfg.noNamespaces == "", failures: fs}
	first := cfg.binary
	if c.upgrading {
		first = cfg.old.binary
	}
	for i := range cfg.nodes {
		c.nodes = append(c.nodes, &node{number: i + 1, binary: first, bootstrap: i == 0, store: filepath.Join(dir, fmt.Sprintf("store%d", i+1)), log: filepath.Join(dir, fmt.Sprintf("node%d.log", i+1))})
	}
	c.proxy = proxy.New(cfg.nodes, rand.New(rand.NewPCG(rnd.Uint64(), 0)))
	connect := c.connectLoopback
	if c.namespaced {
		connect = c.connectNamespaces
	}
	if err := connect(); err != nil {
		return c, err
	}
	if c.namespaced {
		for _, n := range c.nodes {
			if err := os.Mkdir(n.store, 0o700); err != nil {
				return c, err
			}
			if err := mountSmallDisk(n.store, diskBytes); err != nil {
				return c, err
			}
			n.smallDisk = true
		}
	}
	return c, c.makeCerts()
}

// makeCerts creates a CA, one certificate for all nodes, and one for an administrator.
func (c *cluster) makeCerts() error {
	r := certs.Request{Dir: c.certs}
	if _, err := certs.CreateCA(r); err != nil {
		return err
	}
	var list []string
	for _, n := range c.nodes {
		for _, address := range []string{n.listen, n.advertise} {
			host, _, err := net.SplitHostPort(address)
			if err != nil {
				return err
			}
			if !slices.Contains(list, host) {
				list = append(list, host)
			}
		}
	}
	if _, err := certs.CreateNode(r, list); err != nil {
		return err
	}
	_, err := certs.CreateClient(r, chaosClient, true)
	return err
}

// connectLoopback lets all nodes listen on loopback ports.
func (c *cluster) connectLoopback() error {
	for _, n := range c.nodes {
		own, release, err := child.HoldPort() // also while the node is down
		if err != nil {
			return err
		}
		n.listen, c.releasePorts = own, append(c.releasePorts, release)
		if n.advertise, err = c.proxy.ServeLoopback(n.number, n.listen, c.processOf); err != nil {
			return err
		}
	}
	return nil
}

// processOf returns the ID of a node's process, or 0.
func (c *cluster) processOf(number int) int {
	n := c.nodes[number-1]
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process == nil {
		return 0
	}
	return n.process.ID()
}

// endpoints returns the addresses of all nodes.
func (c *cluster) endpoints() []string {
	var list []string
	for _, n := range c.nodes {
		list = append(list, n.advertise)
	}
	return list
}

// close kills all processes, even paused ones, and closes the network. If keep is set, it copies
// the stores from the small disks, which are about to vanish, to the folder of the run.
func (c *cluster) close(keep bool) {
	var stopping sync.WaitGroup
	for _, n := range c.nodes {
		stopping.Go(func() { c.stop(n, syscall.SIGKILL) })
	}
	stopping.Wait()
	c.proxy.Close()
	for _, release := range c.releasePorts {
		release()
	}
	for _, n := range c.nodes {
		if !n.smallDisk {
			continue
		}
		if keep {
			if err := os.CopyFS(n.store+".copy", os.DirFS(n.store)); err != nil {
				fmt.Fprintln(os.Stderr, "chaos:", err)
			}
		}
		if err := unmount(n.store); err != nil {
			fmt.Fprintln(os.Stderr, "chaos:", err)
		}
	}
}
