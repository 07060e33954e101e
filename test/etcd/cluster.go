package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/kiloraft/kiloraft/test/etcd/cli"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

const (
	// clusterNodes leaves every shard a node to move to.
	clusterNodes = 4
	// gateways is the number of nodes to which the tests connect. They are the first ones.
	gateways = 2
)

// cluster is a Kiloraft of real processes. Node i has the ID i+1.
type cluster struct {
	localcluster.Cluster[*localcluster.Node]
}

// create starts the nodes, and returns when all shards are replicated. Call stop after an error, too.
func (c *cluster) create(ctx context.Context, logPrefix string) error {
	for id := 1; id <= clusterNodes; id++ {
		n := &localcluster.Node{LogFile: fmt.Sprintf("%s.node%d.log", logPrefix, id), Flags: []string{"--insecure", "--memory=64MiB"}}
		_ = os.Remove(n.LogFile) // of an earlier run
		// Nodes join one after the other, which determines their IDs.
		args := []any{"init", "--shards", 16}
		if id > 1 {
			n.Flags, args = append(n.Flags, "--join", c.Nodes[0].Address), []any{"status", "--wait"}
		}
		if err := errors.Join(c.Add(n), n.Start(c.Binary)); err != nil {
			return err
		}
		if err := cli.Run(ctx, n.Address, nil, args...); err != nil {
			return err
		}
	}
	return nil
}

// stop returns an error if a node has ended before.
func (c *cluster) stop() (err error) {
	for _, n := range c.Nodes {
		err = errors.Join(err, n.ExitError())
	}
	c.Close()
	return err
}

func (c *cluster) endpoints() []string { return c.Endpoints()[:gateways] }

// runCLI runs a kiloraft command at the first node.
func (c *cluster) runCLI(ctx context.Context, v any, args ...any) error {
	return cli.Run(ctx, c.Nodes[0].Address, v, args...)
}
