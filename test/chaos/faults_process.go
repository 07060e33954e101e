package main

import (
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

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// processFaults are faults of processes and disks.
var processFaults = []fault{
	{kind: "kill", durationMin: 200 * time.Millisecond, durationMax: 4 * time.Second, inject: kill},
	{kind: "kill-all", durationMin: 100 * time.Millisecond, durationMax: time.Second, inject: killAll},
	// Longer than an election. The paused node does not know of its successor.
	{kind: "pause", durationMin: 2 * time.Second, durationMax: 4 * time.Second, inject: pause},
	// Longer than every timeout: elections, the time after which a node counts as dead, and the
	// 15 s after which idle connections are closed.
	{kind: "long-pause", durationMin: 16 * time.Second, durationMax: 18 * time.Second, background: true, inject: pause},
	{kind: "full-disk", durationMin: 3 * time.Second, durationMax: 5 * time.Second, needsNamespaces: true, inject: fillDisk},
	{kind: "full-disks", durationMin: 3 * time.Second, durationMax: 8 * time.Second, needsNamespaces: true, inject: fillAllDisks},
	{kind: "lost-disk", durationMin: 500 * time.Millisecond, durationMax: time.Second, background: true, inject: loseDisk},
	{kind: "damaged-log", durationMin: 100 * time.Millisecond, durationMax: 500 * time.Millisecond, background: true, inject: damageLog},
	{kind: "rolling", durationMin: 0, durationMax: 0, inject: restartInTurn},
}

func kill(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	victims, err := nem.reserve(rnd, 1)
	if err != nil {
		return "", nil, err
	}
	nem.stop(victims[0], syscall.SIGKILL)
	return fmt.Sprintf("node %d gets SIGKILL", victims[0].number), func() error {
		defer release(victims)
		return nem.start(victims[0])
	}, nil
}

// killAll kills every node that no other fault has reserved.
func killAll(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	victims := nem.reserveAll()
	var killing sync.WaitGroup
	for _, n := range victims {
		killing.Go(func() { nem.stop(n, syscall.SIGKILL) })
	}
	killing.Wait()
	return fmt.Sprintf("nodes %s get SIGKILL at once", numbers(victims)), func() error {
		defer release(victims)
		var errs []error
		for _, n := range victims {
			errs = append(errs, nem.start(n))
		}
		return errors.Join(errs...)
	}, nil
}

func pause(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	victims, err := nem.reserve(rnd, 1)
	if err != nil {
		return "", nil, err
	}
	victims[0].signal(syscall.SIGSTOP)
	return fmt.Sprintf("node %d gets SIGSTOP, SIGCONT later", victims[0].number), func() error {
		defer release(victims)
		victims[0].signal(syscall.SIGCONT)
		return nil
	}, nil
}

func fillDisk(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	victims, err := nem.reserve(rnd, 1)
	if err != nil {
		return "", nil, err
	}
	return nem.fillDisks(victims)
}

// fillAllDisks fills the disks of all nodes that no other fault has reserved.
func fillAllDisks(nem *nemesis, _ *rand.Rand) (string, func() error, error) {
	victims := nem.reserveAll()
	if len(victims) == 0 {
		return "", nil, errBusy
	}
	return nem.fillDisks(victims)
}

// endingTime is longer than a node takes to end after a failed write.
const endingTime = time.Second

// fillDisks fills the file systems of nodes. A node may end only if it has used up its ballast. With
// free space again it goes on, or starts.
func (nem *nemesis) fillDisks(victims []*node) (string, func() error, error) {
	ballast := func(n *node) string { return filepath.Join(n.Store, "full") }
	var filling errgroup.Group // on a busy machine each disk takes many seconds, during which other faults last
	for _, n := range victims {
		n.allowExit(true)
		filling.Go(func() error { return fill(ballast(n)) })
	}
	if err := filling.Wait(); err != nil {
		return "", nil, err
	}
	return fmt.Sprintf("the disks of nodes %s are full", numbers(victims)), func() error {
		defer release(victims)
		var errs []error
		for _, n := range victims {
			errs = append(errs, os.Remove(ballast(n)))
		}
		time.Sleep(endingTime)
		for _, n := range victims {
			if !n.Running() {
				nem.logf("%-10s node %d had ended", "", n.number)
			}
			n.allowExit(false)
			errs = append(errs, nem.start(n)) // does nothing if it runs
		}
		return errors.Join(errs...)
	}, nil
}

// rejoinTimeout is how long a node that lost its disk may take to join again, with other faults
// active.
const rejoinTimeout = 60 * time.Second

// loseDisk kills a node and deletes its store. The node joins as a new member, and its former
// identity is decommissioned.
func loseDisk(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	return nem.harmStore(rnd, nem.rejoin, func(n *node) (string, error) {
		return fmt.Sprintf("node %d gets SIGKILL, loses its store and joins as a new one", n.number), empty(n.Store)
	})
}

// harmStore kills a node and calls harm. No other store is harmed until heal has rebuilt everything,
// because a shard could lose a majority of its replicas.
func (nem *nemesis) harmStore(rnd *rand.Rand, heal func(*node) error, harm func(*node) (what string, err error)) (string, func() error, error) {
	if !nem.diskLoss.TryLock() {
		return "", nil, errBusy
	}
	victims, err := nem.reserve(rnd, 1)
	if err != nil {
		nem.diskLoss.Unlock()
		return "", nil, err
	}
	nem.stop(victims[0], syscall.SIGKILL)
	what, err := harm(victims[0])
	return what, func() error {
		defer nem.diskLoss.Unlock()
		defer release(victims)
		return heal(victims[0])
	}, err
}

// empty removes everything in a folder.
func empty(folder string) error {
	entries, err := os.ReadDir(folder)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(folder, e.Name())))
	}
	return err
}

// rejoin starts a node without a store until it is a member and its former identity is
// decommissioned. If other faults prevent that, it is left to the end of the run.
func (nem *nemesis) rejoin(n *node) error {
	n.allowExit(true) // joining fails if no node answers
	deadline := time.Now().Add(rejoinTimeout)
	for time.Now().Before(deadline) && !nem.failures.failed() {
		if err := nem.start(n); err != nil {
			return err
		}
		if nem.decommissionFormer(n) {
			n.allowExit(false)
			return nil
		}
		time.Sleep(200 * time.Millisecond)
	}
	return nil
}

// decommissionFormer decommissions the former identities of a node. It reports whether the node
// is a live member and they are gone.
func (c *cluster) decommissionFormer(n *node) bool {
	const timeout = 5 * time.Second
	ctx := context.Background()
	all, err := c.members(ctx, timeout)
	if err != nil {
		return false
	}
	now := currentMember(all, n.Advertise)
	joined := slices.ContainsFunc(all, func(m localcluster.Member) bool { return m.ID == now && m.Live })
	gone := true
	for _, m := range all {
		if m.Address == n.Advertise && m.ID != now {
			gone = c.runCLI(ctx, timeout, nil, "node", "decommission", fmt.Sprint(m.ID)) == nil && gone
		}
	}
	return joined && gone
}

// restartInTurn restarts all free nodes, one after the other. About half of them are drained
// before.
func restartInTurn(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	order, drainMask := rnd.Perm(len(nem.Nodes)), rnd.Uint64()
	return fmt.Sprintf("all nodes are restarted in turn, beginning with node %d", nem.Nodes[order[0]].number), func() error {
		for k, i := range order {
			n := nem.Nodes[i]
			if nem.ctx.Err() != nil || !n.tryReserve() {
				continue
			}
			if drainMask>>k&1 == 1 {
				nem.drain(n) // the restart follows even if this fails
			}
			nem.stop(n, syscall.SIGTERM)
			err := nem.start(n)
			nem.awaitLive(n)
			release([]*node{n})
			if err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// drain moves the leaders away from a node.
func (nem *nemesis) drain(n *node) {
	all, err := nem.members(nem.ctx, 2*time.Second)
	if id := currentMember(all, n.Advertise); err == nil && id != 0 {
		_ = nem.runCLI(nem.ctx, 5*time.Second, nil, "node", "drain", fmt.Sprint(id))
	}
}

// awaitLive waits up to 5 s until a node is live.
func (nem *nemesis) awaitLive(n *node) {
	for deadline := time.Now().Add(5 * time.Second); time.Now().Before(deadline) && nem.ctx.Err() == nil; {
		all, err := nem.members(nem.ctx, 2*time.Second)
		id := currentMember(all, n.Advertise)
		if err == nil && slices.ContainsFunc(all, func(m localcluster.Member) bool { return m.ID == id && m.Live }) {
			return
		}
		nem.sleep(100 * time.Millisecond)
	}
}
