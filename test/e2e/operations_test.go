package e2e

import (
	"fmt"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// operationsState is what operations can change of a cluster: replicas, the states of nodes,
// and the list of operations. Leaders are not part of it, because they may change by themselves.
type operationsState struct {
	Replicas   [][]localcluster.Replica // per shard
	NodeStates []string
	Operations []map[string]any
}

func (c *cluster) operationsState() (s operationsState) {
	c.t.Helper()
	for _, shard := range c.shardList() {
		s.Replicas = append(s.Replicas, shard.Replicas)
	}
	for _, n := range c.nodeList() {
		s.NodeStates = append(s.NodeStates, n.State)
	}
	c.mustRun(&s.Operations, "ops", "list")
	return s
}

// mustNotChange runs f. The test fails if the cluster's operationsState is another one then.
func (c *cluster) mustNotChange(what string, f func()) {
	c.t.Helper()
	before := c.operationsState()
	f()
	if after := c.operationsState(); !reflect.DeepEqual(after, before) {
		c.t.Errorf("%s: %+v became %+v", what, before, after)
	}
}

// TestInvalidOperationsAreRefused requests operations that a cluster of four nodes cannot carry
// out. Each is refused with the same message and exit code with and without --dry-run, and
// changes nothing. In between it starts the same valid operation six times at once.
func TestInvalidOperationsAreRefused(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 4, 2)
	c.stopRebalancing()
	s := c.shardList()[1]
	var free uint64 // the node without a replica
	for id := uint64(1); id <= 4; id++ {
		if !s.HasReplicaOn(id) {
			free = id
		}
	}
	source, used := s.Replicas[0].Node, s.Replicas[1].Node
	move := func(source, target uint64) []string {
		return []string{"shard", "move", fmt.Sprint(s.ID), "--from", fmt.Sprint(source), "--to", fmt.Sprint(target)}
	}
	refused := func(what string, args []string, words ...string) {
		t.Helper()
		c.mustNotChange(what, func() {
			normal, dryRun := c.run(args...), c.run(append(args, "--dry-run")...)
			if normal.Code == 0 || normal.Code != dryRun.Code || normal.Stderr != dryRun.Stderr || normal.Stdout+dryRun.Stdout != "" {
				t.Errorf("%s: %+v, with --dry-run %+v", what, normal, dryRun)
			}
			if err := checkFailure(normal, normal.Code, words...); err != nil {
				t.Errorf("%s: %v", what, err)
			}
		})
	}

	refused("move to an unknown node", move(source, 99), "node 99 does not exist")
	refused("move to a node with a replica", move(source, used), fmt.Sprintf("node %d already has a replica", used))
	refused("move from a node without a replica", move(free, used), fmt.Sprintf("node %d has no replica", free))
	refused("removal that leaves too few voters", []string{"shard", "remove-replica", fmt.Sprint(s.ID), "--from", fmt.Sprint(source)}, "placement would add one immediately")

	c.mustNotChange("valid operations with --dry-run", func() {
		for _, args := range [][]string{move(source, free), {"shard", "transfer-leader", fmt.Sprint(s.ID), "--to", fmt.Sprint(used)}, {"node", "drain", fmt.Sprint(free)}, {"node", "decommission", fmt.Sprint(free)}} {
			var got struct {
				DryRun *bool `json:"dry_run"`
			}
			if c.mustRun(&got, append(args, "--dry-run")...); got.DryRun == nil || !*got.DryRun {
				t.Errorf("%v: %+v", args, got)
			}
		}
	})

	// Of six equal requests at the same time one starts an operation, and succeeds.
	outputs := make([]output, 6)
	var wg sync.WaitGroup
	for i := range outputs {
		wg.Go(func() { outputs[i] = c.run(append(move(source, free), "--timeout", "60s")...) })
	}
	wg.Wait()
	succeeded := 0
	for _, o := range outputs {
		if o.Code == 0 {
			succeeded++
			continue
		}
		if err := checkFailure(o, o.Code); err != nil || !strings.Contains(o.Stderr, "operation") && !strings.Contains(o.Stderr, "replica") {
			t.Errorf("%+v, %v", o, err)
		}
	}
	if succeeded != 1 {
		t.Errorf("%d of the equal moves succeeded: %+v", succeeded, outputs)
	}
	c.waitFor(30*time.Second, "the shard has moved", func() bool {
		now := c.shardList()[1]
		return now.HasReplicaOn(free) && !now.HasReplicaOn(source) && len(now.Replicas) == 3
	})
	var ops []struct{ ID uint64 }
	c.mustRun(&ops, "ops", "list")
	if len(ops) != 1 {
		t.Errorf("operations: %+v", ops)
	}
	expectFailure(t, c.run("ops", "cancel", fmt.Sprint(ops[0].ID)), 1, "already")

	// Now the source has no replica of the shard. It is drained first, and then killed.
	c.mustRun(nil, "node", "drain", fmt.Sprint(source), "--timeout", "60s")
	refused("move to a draining node", move(used, source), fmt.Sprintf("node %d is draining", source))
	for _, p := range c.Nodes {
		if c.nodeID(p) == source {
			p.Kill()
			break
		}
	}
	c.waitFor(30*time.Second, "the killed node is not live", func() bool { return !c.node(source).Live })
	c.mustRun(nil, "node", "drain", fmt.Sprint(source), "--undo")
	refused("move to a dead node", move(used, source), fmt.Sprintf("node %d is unreachable", source))
	refused("leader transfer to a dead node", []string{"shard", "transfer-leader", "1", "--to", fmt.Sprint(source)}, fmt.Sprint(source))
}

// TestOperationsSurviveRestarts kills all nodes while shards are being moved. The moves go on
// after the restart, and all succeed.
func TestOperationsSurviveRestarts(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 4, 8)
	c.stopRebalancing()
	targets := map[uint64]uint64{} // by shard
	for _, s := range c.shardList()[1:] {
		for _, n := range c.nodeList() {
			if !s.HasReplicaOn(n.ID) {
				// The command stops waiting after 1 s. The operation goes on.
				o := c.run("shard", "move", fmt.Sprint(s.ID), "--from", fmt.Sprint(s.Replicas[0].Node), "--to", fmt.Sprint(n.ID), "--timeout", "1s")
				if o.Code != 0 && !strings.Contains(o.Stderr, "is still running") {
					t.Fatalf("shard move: %+v", o)
				}
				targets[s.ID] = n.ID
			}
		}
		if len(targets) == 4 {
			c.signalAll(syscall.SIGKILL)
			c.startAll()
			c.waitHealthy()
		}
	}
	var ops []struct {
		Shard         uint64
		State, Reason string
	}
	c.waitFor(90*time.Second, "no operation is running", func() bool {
		ops = nil
		c.mustRun(&ops, "ops", "list")
		for _, op := range ops {
			if op.State == "running" {
				return false
			}
		}
		return len(ops) == len(targets)
	})
	for _, op := range ops {
		if op.State != "done" {
			t.Errorf("%+v", op)
		}
	}
	for _, s := range c.shardList() {
		if target := targets[s.ID]; target != 0 && !s.HasReplicaOn(target) {
			t.Errorf("shard %d has replicas on nodes %v, and not on %d", s.ID, s.Nodes(), target)
		}
	}
}
