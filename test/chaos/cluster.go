package main

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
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
	localcluster.Cluster[*node]
	upgrading  bool // the run has --upgrade
	busyShards int
	certs      string
	namespaced bool // every node has a network namespace
	proxy      *proxy.Proxy
	netns      *netnsNetwork // nil unless namespaced
	failures   *failures

	census        shardCensus
	healing       atomic.Int32 // calls of awaitHealthy that run
	newestVersion atomic.Bool  // it is active on all nodes
}

// newCluster prepares the network and the certificates. It starts no node.
func newCluster(cfg config, dir string, fs *failures, rnd *rand.Rand) (*cluster, error) {
	c := &cluster{upgrading: cfg.old != nil, certs: filepath.Join(dir, "certs"), namespaced: cfg.noNamespaces == "", failures: fs}
	c.Binary, c.Dir, c.Detached = cfg.binary, dir, true
	c.Flags = []string{"--certs-dir", c.certs, "--client", chaosClient}
	c.busyShards = cfg.shards
	first := cfg.binary
	if c.upgrading {
		first = cfg.old.binary
	}
	c.proxy = proxy.New(cfg.nodes, rand.New(rand.NewPCG(rnd.Uint64(), 0)))
	for i := range cfg.nodes {
		n := &node{number: i + 1, binary: first, bootstrap: i == 0}
		n.LogFile, n.Flags = filepath.Join(dir, fmt.Sprintf("node%d.log", i+1)), []string{"--certs-dir", c.certs, "--memory", nodeMemory}
		if err := c.Add(n); err != nil {
			return c, err
		}
	}
	connect := c.connectLoopback
	if c.namespaced {
		connect = c.connectNamespaces
	}
	if err := connect(); err != nil {
		return c, err
	}
	if c.namespaced {
		for _, n := range c.Nodes {
			if err := os.Mkdir(n.Store, 0o700); err != nil {
				return c, err
			}
			if err := mountSmallDisk(n.Store, diskBytes); err != nil {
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
	for _, n := range c.Nodes {
		for _, address := range []string{n.Address, n.Advertise} {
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

// connectLoopback puts the proxy in front of the nodes' loopback ports.
func (c *cluster) connectLoopback() (err error) {
	processOf := func(number int) int { return c.Nodes[number-1].ProcessID() }
	for _, n := range c.Nodes {
		if n.Advertise, err = c.proxy.ServeLoopback(n.number, n.Address, processOf); err != nil {
			return err
		}
	}
	return nil
}

// close kills all processes, even paused ones, and closes the network. If keep is set, it copies
// the stores from the small disks, which are about to vanish, to the folder of the run.
func (c *cluster) close(keep bool) {
	for _, n := range c.Nodes {
		c.stop(n, syscall.SIGKILL)
	}
	c.proxy.Close()
	c.Close()
	for _, n := range c.Nodes {
		if !n.smallDisk {
			continue
		}
		if keep {
			if err := os.CopyFS(n.Store+".copy", os.DirFS(n.Store)); err != nil {
				fmt.Fprintln(os.Stderr, "chaos:", err)
			}
		}
		if err := unmount(n.Store); err != nil {
			fmt.Fprintln(os.Stderr, "chaos:", err)
		}
	}
}
