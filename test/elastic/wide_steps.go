package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/history"
)

const (
	steadyTime, faultTime = 20 * time.Second, 30 * time.Second
	busyLoopsPerCPU       = 64
)

// wideStep is something that happens to a wide cluster.
type wideStep struct {
	name         string
	run          func(*wideRun, context.Context) error
	outage       bool // requests may fail
	keepsHistory bool // the load does not compact
	beforeLoad   bool // the load begins when the step has ended
}

var wideSteps = []wideStep{
	{name: "grow", run: (*wideRun).grow},
	{name: "steady", run: (*wideRun).steady},
	{name: "lose-zone", run: (*wideRun).loseZone},
	{name: "kill-all", run: (*wideRun).killAll, outage: true},
	{name: "starve", run: (*wideRun).starve, outage: true},
	{name: "upgrade", run: (*wideRun).upgrade},
	{name: "backup", run: (*wideRun).backUp, keepsHistory: true},
	{name: "shrink", run: (*wideRun).shrink},
	{name: "restore", run: (*wideRun).restore, beforeLoad: true},
}

func wideStepNames() (names []string) {
	for _, s := range wideSteps {
		names = append(names, s.name)
	}
	return names
}

// wideRun is what lasts over the steps.
type wideRun struct {
	wideConfig
	zonedCluster
	shards      int
	oldBinaries []string  // that each zone runs before its upgrade
	timedFrom   time.Time // the start of the step, or the end of its fault
	backedUp    string    // the output of a scan at the backup's revision
}

// setUp creates the cluster and its shards. For an upgrade it begins at the cluster version of the last release.
func (w *wideRun) setUp(ctx context.Context, set settings) error {
	var flags []string
	last := history.EarlierVersions[len(history.EarlierVersions)-1]
	if slices.Contains(w.steps, "upgrade") {
		flags = []string{"--cluster-version", fmt.Sprintf("%d", last.Version)}
	}
	if w.lastRelease {
		binary, err := history.Binary(last.Commit)
		if err != nil {
			return err
		}
		w.oldBinaries = []string{binary}
	}
	ctx, cancel := context.WithTimeout(ctx, wideStepTimeout)
	defer cancel()
	if err := w.createCertificates(ctx); err != nil {
		return err
	}
	if err := w.create(ctx, zoneCount, flags...); err != nil {
		return err
	}
	for _, text := range set {
		name, value, _ := strings.Cut(text, "=")
		if err := w.Command(ctx, nil, "settings", "set", name, value); err != nil {
			return err
		}
	}
	for keys := range slices.Chunk(borders(w.shards), 100) {
		args := []string{"shard", "split", "--timeout", "1m"}
		for _, key := range keys {
			args = append(args, "--at", key)
		}
		if err := w.Command(ctx, nil, args...); err != nil {
			return err
		}
	}
	if err := w.awaitSafe(ctx); err != nil {
		return err
	}
	return w.writeColdPods(ctx)
}

// grow adds a node to each zone, and the next ones as soon as those are live.
func (w *wideRun) grow(ctx context.Context) error {
	for len(w.Nodes) < w.nodes {
		if err := w.growTo(len(w.Nodes) + zoneCount); err != nil {
			return err
		}
		if err := w.awaitLive(ctx); err != nil {
			return err
		}
	}
	if err := w.awaitEven(ctx); err != nil {
		return err
	}
	return w.awaitSafe(ctx)
}

func (w *wideRun) steady(ctx context.Context) error {
	bench.Sleep(ctx, steadyTime)
	return nil
}

// loseZone kills the zone of the meta shard's leader, and starts it again later.
func (w *wideRun) loseZone(ctx context.Context) error {
	var shards []localcluster.Shard
	var members []localcluster.Member
	if err := errors.Join(w.Command(ctx, &shards, "shard", "list"), w.Command(ctx, &members, "node", "list")); err != nil {
		return err
	}
	leader := slices.IndexFunc(members, func(m localcluster.Member) bool { return m.ID == shards[0].Leader })
	if leader < 0 {
		return errors.New("the meta shard has no leader")
	}
	lost := w.zone(slices.Index(w.Endpoints(), members[leader].Address) % zoneCount)
	if err := stopTogether(syscall.SIGKILL, lost); err != nil {
		return err
	}
	bench.Sleep(ctx, faultTime)
	w.timedFrom = time.Now()
	if err := w.start(w.Binary, lost...); err != nil {
		return err
	}
	return w.awaitSafe(ctx)
}

func (w *wideRun) killAll(ctx context.Context) error {
	if err := w.restart(syscall.SIGKILL, w.Binary, w.Nodes); err != nil {
		return err
	}
	return w.awaitSafe(ctx)
}

func (w *wideRun) restart(signal syscall.Signal, binary string, nodes []*localcluster.Node) error {
	if err := stopTogether(signal, nodes); err != nil {
		return err
	}
	return w.start(binary, nodes...)
}

// starve lets busy loops take most of the CPU, before and after a restart of all nodes.
func (w *wideRun) starve(ctx context.Context) error {
	busy, endLoops := context.WithCancel(ctx)
	defer endLoops()
	for range busyLoopsPerCPU * runtime.NumCPU() {
		if _, err := subprocess.Start(subprocess.Command(busy, "sh", "-c", "while :; do :; done"), ""); err != nil {
			return err
		}
	}
	bench.Sleep(ctx, faultTime/2)
	if err := w.restart(syscall.SIGKILL, w.Binary, w.Nodes); err != nil {
		return err
	}
	bench.Sleep(ctx, 2*faultTime)
	endLoops()
	w.timedFrom = time.Now()
	return w.awaitSafe(ctx)
}

// upgrade restarts the cluster zone by zone, and finalizes the newest cluster version. With -last-release each zone is
// rolled back to that release first. That is an option, because its health checks overload a small machine.
func (w *wideRun) upgrade(ctx context.Context) error {
	for zone := range zoneCount {
		for _, binary := range append(w.oldBinaries, w.Binary) {
			if err := w.restart(syscall.SIGTERM, binary, w.zone(zone)); err != nil {
				return err
			}
			if err := w.awaitSafe(ctx); err != nil {
				return fmt.Errorf("after %s has started %s: %w", zoneOf(zone), binary, err)
			}
		}
	}
	return w.Command(ctx, nil, "upgrade", "finalize")
}

func (w *wideRun) backupDir() string { return filepath.Join(w.Dir, "backup") }

func (w *wideRun) backUp(ctx context.Context) (err error) {
	var backup struct{ Revision uint64 }
	if err := w.Command(ctx, &backup, "backup", "run", "--once", "--to", w.backupDir()); err != nil {
		return err
	}
	w.backedUp, err = w.scan(ctx, "--revision", fmt.Sprint(backup.Revision))
	return err
}

// scan returns all keys, with their values, revisions and leases.
func (w *wideRun) scan(ctx context.Context, flags ...string) (string, error) {
	output := w.Output(ctx, append([]string{"kv", "scan", "-o", "json"}, flags...)...)
	return output.Stdout, output.Decode(nil)
}

// shrink decommissions a node of each zone at once, until one is left in each.
func (w *wideRun) shrink(ctx context.Context) error {
	var members []localcluster.Member
	if err := w.Command(ctx, &members, "node", "list"); err != nil {
		return err
	}
	for staying := len(w.Nodes) - zoneCount; staying > 0; staying -= zoneCount {
		var leaving errgroup.Group
		for _, m := range members {
			if i := slices.Index(w.Endpoints(), m.Address); i >= staying {
				leaving.Go(func() error { return w.decommission(ctx, m.ID, w.Nodes[i]) })
			}
		}
		if err := leaving.Wait(); err != nil {
			return err
		}
		w.Nodes = w.Nodes[:staying]
	}
	return w.awaitSafe(ctx)
}

func (w *wideRun) decommission(ctx context.Context, id uint64, n *localcluster.Node) error {
	err := w.Command(ctx, nil, "node", "decommission", fmt.Sprint(id))
	if err == nil && !n.Process().EndsWithin(faultTime) {
		err = fmt.Errorf("node %d still runs after its decommission", id)
	}
	return err
}

// restore replaces the cluster by a new wide one, and restores the backup there.
func (w *wideRun) restore(ctx context.Context) error {
	w.Stop(syscall.SIGKILL)
	if err := w.create(ctx, w.nodes); err != nil {
		return err
	}
	if err := w.Command(ctx, nil, "restore", "--from", w.backupDir()); err != nil {
		return err
	}
	restored, err := w.scan(ctx)
	if err != nil {
		return err
	}
	if restored != w.backedUp {
		return fmt.Errorf("the scan has %d bytes, and differs from the source's with %d", len(restored), len(w.backedUp))
	}
	return w.awaitSafe(ctx)
}
