package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// operationsPhases follow the manual's steps. They run in this order.
var operationsPhases = []struct {
	name string
	run  func(*operationsDay, context.Context) error
}{
	{"quiet", (*operationsDay).stayQuiet},
	{"restart", (*operationsDay).restartAll},
	{"death", (*operationsDay).killAndReturn},
	{"replacement", (*operationsDay).replaceNode},
	{"rebuild", (*operationsDay).replaceStore},
	{"backup", (*operationsDay).backUp},
}

func (d *operationsDay) aftermath() time.Duration { return d.operations.quiet / 6 }

func (d *operationsDay) stayQuiet(ctx context.Context) error {
	return d.row(ctx, "quiet", 0, func() error { return pause(ctx, d.operations.quiet) })
}

func (d *operationsDay) restartAll(ctx context.Context) error {
	return d.row(ctx, "rolling restart", d.aftermath(), func() error {
		for i := range d.cluster.Nodes {
			if err := d.stopNode(i, syscall.SIGTERM); err != nil {
				return err
			}
			if err := d.startNode(ctx, i); err != nil {
				return err
			}
		}
		return nil
	})
}

func (d *operationsDay) killAndReturn(ctx context.Context) error {
	err := d.row(ctx, "a node is dead", 0, func() error {
		return errors.Join(d.stopNode(0, syscall.SIGKILL), pause(ctx, d.operations.downtime))
	})
	if err != nil {
		return err
	}
	return d.row(ctx, "it returns", d.aftermath(), func() error { return d.startNode(ctx, 0) })
}

// replaceNode adds a node, and decommissions the last one, which serves meanwhile.
func (d *operationsDay) replaceNode(ctx context.Context) error {
	return d.row(ctx, "planned replacement", d.aftermath(), func() error {
		const last = clusterNodes - 1
		c, old, added := d.cluster, d.cluster.Nodes[last], &node{binary: d.kiloraft}
		id, err := d.nodeID(ctx, old)
		if err != nil {
			return err
		}
		added.Store, added.Address, added.HTTP = c.store(clusterNodes), d.fourth[0], d.fourth[1]
		added.args = added.Args(old.args[len(old.Args()):]...)
		if err := c.start(added); err != nil {
			return err
		}
		if err := d.decommission(ctx, id); err != nil {
			return err
		}
		err = d.stopNode(last, syscall.SIGTERM)
		c.Nodes = slices.Delete(c.Nodes, last, last+1)
		return errors.Join(err, os.RemoveAll(old.Store), d.awaitHealthy(ctx))
	})
}

// replaceStore starts a node with an empty store, as after the loss of its disk.
func (d *operationsDay) replaceStore(ctx context.Context) error {
	return d.row(ctx, "rebuild of a lost store", d.aftermath(), func() error {
		const lost = 1 // it has --join
		id, err := d.nodeID(ctx, d.cluster.Nodes[lost])
		if err != nil {
			return err
		}
		err = errors.Join(d.stopNode(lost, syscall.SIGKILL), os.RemoveAll(d.cluster.store(lost)), d.cluster.restart(lost))
		if err != nil {
			return err
		}
		if err := d.decommission(ctx, id); err != nil {
			return err
		}
		return d.awaitHealthy(ctx)
	})
}

func (d *operationsDay) backUp(ctx context.Context) error {
	return d.row(ctx, "backup", d.aftermath(), func() error {
		repository := filepath.Join(d.cluster.Dir, "repository")
		return d.cluster.Output(ctx, "backup", "run", "--once", "--to", repository).Decode(nil)
	})
}

func (d *operationsDay) stopNode(i int, signal syscall.Signal) error {
	d.tally.countSnapshots(d.cluster)
	return d.cluster.Nodes[i].Stop(signal)
}

func (d *operationsDay) startNode(ctx context.Context, i int) error {
	if err := d.cluster.restart(i); err != nil {
		return err
	}
	return d.awaitHealthy(ctx)
}

// awaitHealthy waits for /readyz of all nodes, and then for `kiloraft status --wait`.
func (d *operationsDay) awaitHealthy(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for _, n := range d.cluster.Nodes {
		var unready error
		err := d.cluster.waitUntil(ctx, catchUpTimeout, func(context.Context) bool {
			_, unready = n.Get("/readyz")
			return unready == nil
		})
		if err != nil {
			return errors.Join(err, unready)
		}
	}
	return d.cluster.AwaitHealthy(ctx)
}

func (d *operationsDay) nodeID(ctx context.Context, n *node) (string, error) {
	for _, member := range d.readStatus(ctx, d.cluster).Members {
		if member.Address == n.Address {
			return fmt.Sprint(member.ID), nil
		}
	}
	return "", fmt.Errorf("`kiloraft status` lists no node at %s", n.Address)
}

// decommission waits until the node's successor has joined, and returns when the node is removed.
func (d *operationsDay) decommission(ctx context.Context, id string) error {
	var refusal error
	err := d.cluster.waitUntil(ctx, readyTimeout, func(ctx context.Context) bool {
		refusal = d.command(ctx, d.cluster, "node", "decommission", id, "--dry-run")
		return refusal == nil
	})
	if err != nil {
		return errors.Join(err, refusal)
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return d.command(ctx, d.cluster, "node", "decommission", id)
}
