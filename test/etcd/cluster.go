package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/kiloraft/kiloraft/internal/child"
	"github.com/kiloraft/kiloraft/test/etcd/cli"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const (
	// clusterNodes leaves every shard a node to move to.
	clusterNodes = 4
	// gateways is the number of nodes to which the tests connect. They are the first ones.
	gateways = 2
)

// cluster is a Kiloraft of real processes. Node i has the ID i+1.
type cluster struct {
	binary    string
	dir       string // of the stores
	logPrefix string
	nodes     []*node
}

type node struct {
	id      int
	address string
	release func() // frees the address
	log     string
	process *subprocess.Process // nil while it is down
}

// create starts the nodes, and returns when all shards are replicated. Call stop after an error, too.
func (c *cluster) create(ctx context.Context) error {
	for id := 1; id <= clusterNodes; id++ {
		address, release, err := child.HoldPort()
		if err != nil {
			return err
		}
		n := &node{id: id, address: address, release: release, log: fmt.Sprintf("%s.node%d.log", c.logPrefix, id)}
		_ = os.Remove(n.log) // of an earlier run
		c.nodes = append(c.nodes, n)
		if err := c.start(n); err != nil {
			return err
		}
		// Nodes join one after the other, which determines their IDs.
		args := []any{"status", "--wait"}
		if id == 1 {
			args = []any{"init", "--shards", 16}
		}
		if err := cli.Run(ctx, n.address, nil, args...); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) start(n *node) (err error) {
	cmd := subprocess.Command(context.Background(), c.binary, "start", "--insecure", "--memory=64MiB", "--http=", "--listen", n.address, "--store", filepath.Join(c.dir, fmt.Sprint("store", n.id)))
	if n.id > 1 {
		cmd.Args = append(cmd.Args, "--join", c.nodes[0].address)
	}
	cmd.SysProcAttr.Setpgid = true // keeps Ctrl-C from the node: stop ends it
	n.process, err = subprocess.Start(cmd, n.log)
	return err
}

// kill returns an error if the node has ended by itself.
func (n *node) kill() error {
	p := n.process
	if p == nil {
		return nil
	}
	n.process = nil
	p.Kill()
	if p.State().Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		return fmt.Errorf("node %d has ended by itself (%v); see %s", n.id, p.State(), n.log)
	}
	return nil
}

func (c *cluster) stop() (err error) {
	for _, n := range c.nodes {
		err = errors.Join(err, n.kill())
		n.release()
	}
	return err
}

func (c *cluster) endpoints() (list []string) {
	for _, n := range c.nodes[:gateways] {
		list = append(list, n.address)
	}
	return list
}

// runCLI runs a kiloraft command at the first node.
func (c *cluster) runCLI(ctx context.Context, v any, args ...any) error {
	return cli.Run(ctx, c.nodes[0].address, v, args...)
}
