package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/releases/history"
)

// oldRelease is what a run with --upgrade begins with.
type oldRelease struct {
	history.EarlierVersion
	binary, client string // paths of kiloraft and of command oldclient
}

// buildOldRelease builds the last release.
func buildOldRelease() (*oldRelease, error) {
	old := &oldRelease{EarlierVersion: history.EarlierVersions[len(history.EarlierVersions)-1]}
	root, err := history.Root()
	if err != nil {
		return nil, err
	}
	if old.binary, err = history.Binary(old.Commit); err != nil {
		return nil, err
	}
	old.client, err = history.Program(old.Commit, filepath.Join(root, "test", "chaos", "oldclient"))
	return old, err
}

// stage is a part of an upgrade. Faults are injected during each, and healed at its end.
type stage struct {
	name string
	// newHalves is how many halves of the nodes run today's binary at the end.
	newHalves int
	finalized bool
	phase     string // of `kiloraft upgrade status` at the end
}

var stages = []stage{
	{name: "half upgraded", newHalves: 1, phase: "mixed"},
	{name: "upgraded", newHalves: 2, phase: "upgraded"},
	{name: "half returned", newHalves: 1, phase: "mixed"},
	{name: "returned", newHalves: 0, phase: "finalized"},
	{name: "upgraded again", newHalves: 2, phase: "upgraded"},
	{name: "finalized", newHalves: 2, finalized: true, phase: "finalized"},
	{name: "with large deletes and merges", newHalves: 2, finalized: true, phase: "finalized"},
}

// upgrade takes a cluster through all stages, while its clients work.
type upgrade struct {
	*cluster
	cfg      config
	workload *workload
	rnd      *rand.Rand
}

func (u *upgrade) run(ctx context.Context) error {
	for _, s := range stages {
		operations, transfers := u.workload.old.operations.Load(), u.workload.old.transfers.Load()
		if err := u.runStage(ctx, s); err != nil {
			return fmt.Errorf("on the way to %q: %w", s.name, err)
		}
		err := until(ctx, func() error {
			old := u.workload.old
			if moved := old.transfers.Load() - transfers; moved == 0 || old.operations.Load()-operations == moved {
				return errors.New("no transfer or no other operation of the old client succeeds")
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		u.failures.logf("%-10s %s; the replicas are the same; %d operations of the old client", "STAGE", s.name, u.workload.old.operations.Load()-operations)
	}
	return nil
}

// runStage takes the steps of a stage at random times during its faults. Then it heals them, and checks the cluster.
func (u *upgrade) runStage(ctx context.Context, s stage) error {
	duration := u.cfg.duration / time.Duration(len(stages))
	faultCtx, over := context.WithTimeout(ctx, duration)
	defer over()
	nem := &nemesis{cluster: u.cluster, ctx: faultCtx, availability: u.workload.availability, kinds: u.cfg.kinds, logf: u.failures.logf}
	nodes, binary := u.toReplace(s)
	nemesisSeed := u.rnd.Uint64()
	nem.active.Go(func() {
		for _, n := range nodes {
			nem.sleep(randomDuration(u.rnd, 0, duration/time.Duration(len(nodes))))
			u.replace(n, binary)
		}
		if s.finalized {
			nem.sleep(randomDuration(u.rnd, 0, duration/3))
			_ = until(faultCtx, func() error { return u.finalize(faultCtx) }) // a fault may prevent it until the end
		}
	})
	nem.run(nemesisSeed)
	if err := u.awaitHealthy(ctx, healTimeout); err != nil {
		return fmt.Errorf("the cluster does not recover: %w", err)
	}
	version := u.cfg.old.Version
	if s.finalized {
		version = clusterversion.Newest
		if err := until(ctx, func() error { return u.finalize(ctx) }); err != nil {
			return err
		}
	}
	if err := until(ctx, func() error { return u.checkVersion(ctx, s.phase, version) }); err != nil {
		return err
	}
	err := u.workload.whileSuspended(func() error { return u.compareReplicas(ctx, &report{}, len(stages)) })
	if err == nil && s.finalized {
		err = u.useNewestVersion(ctx)
	}
	return err
}

// whileSuspended calls f while no client writes. On a small machine the clients would leave too little CPU for
// comparing all shards in time.
func (wl *workload) whileSuspended(f func() error) error {
	wl.availability.finish(time.Now())
	wl.suspended.Store(true)
	defer func() {
		wl.availability.resume(time.Now())
		wl.suspended.Store(false)
	}()
	return f()
}

// toReplace returns the nodes that get another binary in a stage, in random order, and that binary.
func (u *upgrade) toReplace(s stage) (nodes []*node, binary string) {
	var old, upgraded []*node
	for _, i := range u.rnd.Perm(len(u.Nodes)) {
		if n := u.Nodes[i]; n.binary == u.cfg.old.binary {
			old = append(old, n)
		} else {
			upgraded = append(upgraded, n)
		}
	}
	missing := len(u.Nodes)*s.newHalves/2 - len(upgraded)
	if missing >= 0 {
		return old[:missing], u.cfg.binary
	}
	return upgraded[:-missing], u.cfg.old.binary
}

// replace gives a node another binary. If a fault has the node, the next start uses that binary, as after an update of a
// machine that is down. A restart follows in any case. The way back begins with a crash, so that today's binary
// cannot tidy the store for the old one.
func (u *upgrade) replace(n *node, binary string) {
	n.mu.Lock()
	n.binary = binary
	n.mu.Unlock()
	for !n.tryReserve() {
		if u.failures.failed() {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	defer release([]*node{n})
	name, signal := "today's binary", syscall.SIGTERM
	if binary == u.cfg.old.binary {
		name, signal = u.cfg.old.Commit, syscall.SIGKILL
	}
	u.failures.logf("%-10s node %d is %v, and starts with %s", "upgrade", n.number, signal, name)
	u.stop(n, signal)
	if err := u.start(n); err != nil {
		u.failures.fail("%v", err)
	}
}

func (u *upgrade) finalize(ctx context.Context) error {
	err := u.runCLI(ctx, operatorTimeout, nil, "upgrade", "finalize")
	if err != nil {
		u.failures.logf("%-10s %v", "upgrade", err)
		return err
	}
	u.failures.logf("%-10s the upgrade is finalized", "upgrade")
	return nil
}

// checkVersion returns an error unless the upgrade is in a phase, and every node is at a version.
func (u *upgrade) checkVersion(ctx context.Context, phase string, version clusterversion.Version) error {
	type versions struct{ Minimum, Active clusterversion.Version }
	var s struct {
		Phase string
		Nodes []versions
	}
	if err := u.runCLI(ctx, operatorTimeout, &s, "upgrade", "status"); err != nil {
		return err
	}
	if s.Phase != phase || slices.ContainsFunc(s.Nodes, func(v versions) bool { return v != versions{version, version} }) {
		return fmt.Errorf("the upgrade is %+v, and should be %s with all nodes at version %d", s, phase, version)
	}
	return nil
}

// until calls f until it returns nil, for at most healTimeout. It returns f's last error.
func until(ctx context.Context, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	for {
		err := f()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}
