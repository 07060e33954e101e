package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// condition is an environment in which the part conditions runs its load. Each of its steps may be nil.
type condition struct {
	name string
	// try provides the condition to a small program, in a cluster without nodes. It fails if that has no effect.
	try conditionStep
	// prepare runs before the nodes start.
	prepare conditionStep
	// arrange runs when the nodes are ready.
	arrange conditionStep
	// impose runs beside the load, until ctx ends. It may return earlier.
	impose conditionStep
}

type conditionStep func(*conditionRun, context.Context) error

const (
	syncDelay          = 250 * time.Millisecond
	diskBytesPerSecond = 10 << 20
	linkBytesPerSecond = 20_000_000 / 8
	conditionRoundTrip = 80 * time.Millisecond
	quotaCores         = 0.25
	// hangDelay is the time from the end of the warm-up until the follower hangs.
	hangDelay = time.Second
)

var allConditions = []condition{
	{name: "none"},
	{name: "slow-syncs", try: (*conditionRun).trySlowSync, prepare: delaySyncs(0, 1, 2),
		impose: (*conditionRun).writeBatches},
	{name: "slow-followers", try: (*conditionRun).trySlowSync, prepare: delaySyncs(1, 2),
		arrange: (*conditionRun).leadFromFirstNode, impose: (*conditionRun).writeBatches},
	{name: "capped-disks", try: (*conditionRun).tryCappedDisk, prepare: (*conditionRun).mountDisks,
		impose: (*conditionRun).capDisks},
	{name: "capped-links", prepare: (*conditionRun).capLinks},
	{name: "distance", arrange: (*conditionRun).delayLinks},
	{name: "cpu-quota", try: (*conditionRun).tryCPUQuota, impose: (*conditionRun).limitCPU},
	{name: "lists", arrange: (*conditionRun).fillListedKeys, impose: (*conditionRun).runListers},
	{name: "hung-follower", prepare: (*conditionRun).lengthenElections, arrange: (*conditionRun).chooseHungFollower,
		impose: (*conditionRun).hangFollower},
}

// delaySyncs slows the syncs of the nodes with some indexes. They are slow from the start, because strace can leave
// other system calls alone only in a program that it has started.
func delaySyncs(nodes ...int) conditionStep {
	return func(r *conditionRun, _ context.Context) error {
		for _, i := range nodes {
			r.cluster.nodeWrappers[i] = delaying("fsync,fdatasync", syncDelay)
		}
		return nil
	}
}

func (r *conditionRun) trySlowSync(ctx context.Context) error {
	if err := expectSlowWrite(ctx, delaying("fsync,fdatasync", syncDelay), r.cluster.Dir, 1, syncDelay); err != nil {
		return fmt.Errorf("slow syncs need strace, and the permission to trace a process: %w", err)
	}
	return nil
}

// expectSlowWrite writes and syncs a file under a wrapper. It returns an error if that takes less than some time.
func expectSlowWrite(ctx context.Context, wrapper []string, folder string, bytes int, least time.Duration) error {
	words := slices.Concat(wrapper, []string{"dd", "if=/dev/zero", "of=" + filepath.Join(folder, "probe"),
		fmt.Sprint("bs=", bytes), "count=1", "conv=fsync"})
	began := time.Now()
	if text, err := subprocess.Command(ctx, words[0], words[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%w %s", err, strings.TrimSpace(string(text)))
	}
	if took := time.Since(began); took < least {
		return fmt.Errorf("a write took %v, and should take at least %v", took.Round(time.Millisecond), least)
	}
	return nil
}

func (r *conditionRun) mountDisks(context.Context) error {
	for i := range r.cluster.size {
		disk := &localcluster.CappedDisk{}
		r.disks = append(r.disks, disk)
		if err := disk.Mount(r.cluster.store(i)); err != nil {
			return err
		}
		r.cluster.nodeWrappers[i] = disk.Wrapper()
	}
	return nil
}

func (r *conditionRun) capDisks(context.Context) (err error) {
	for _, disk := range r.disks {
		err = errors.Join(err, disk.Cap(diskBytesPerSecond))
	}
	return err
}

func (r *conditionRun) tryCappedDisk(ctx context.Context) error {
	r.cluster.size = 1
	err := r.mountDisks(ctx)
	if err == nil {
		err = r.capDisks(ctx)
	}
	if err == nil { // the kernel allows a burst at first
		err = expectSlowWrite(ctx, r.disks[0].Wrapper(), r.cluster.store(0), diskBytesPerSecond, time.Second*3/4)
	}
	if err != nil {
		return fmt.Errorf("capped disks need root, loop devices, mkfs.ext4 and the I/O controller of cgroups: %w", err)
	}
	return nil
}

func (r *conditionRun) capLinks(context.Context) error {
	r.cluster.proxy.Throttle(r.cluster.links(), linkBytesPerSecond)
	return nil
}

func (r *conditionRun) delayLinks(context.Context) error {
	r.cluster.proxy.Delay(r.cluster.links(), conditionRoundTrip/2)
	return nil
}

func (r *conditionRun) tryCPUQuota(ctx context.Context) error {
	sleeper, err := subprocess.Start(subprocess.Command(ctx, "sleep", "60"), os.DevNull)
	if err != nil {
		return err
	}
	var limit localcluster.CPULimit
	defer limit.Remove()
	defer sleeper.Kill()
	if err := limit.Add(sleeper.ID(), quotaCores); err != nil {
		return fmt.Errorf("%w: %w", errNoCPUQuota, err)
	}
	return nil
}

func (r *conditionRun) limitCPU(ctx context.Context) error {
	var limit localcluster.CPULimit
	defer limit.Remove()
	for _, process := range r.cluster.processes() {
		if err := limit.Add(process, quotaCores); err != nil {
			return err
		}
	}
	<-ctx.Done()
	periods, err := limit.Periods()
	most := 0.0
	for _, p := range periods {
		most = max(most, float64(p.Throttled)/float64(max(p.All, 1)))
	}
	r.figures.Effect = "the busiest node used up its quota in " + percentText(100*most) + " of the periods"
	return err
}

// lengthenElections sets the timing flags of k3s.
func (r *conditionRun) lengthenElections(context.Context) error {
	r.cluster.etcdFlags = []string{"--heartbeat-interval=500", "--election-timeout=5000"}
	return nil
}

// chooseHungFollower takes a follower's clients away, because they would fail in any store. In Kiloraft, it makes the
// follower lead a shard, as every node of a cluster with many shards does.
func (r *conditionRun) chooseHungFollower(ctx context.Context) error {
	leader, err := r.findLeader(ctx)
	if err != nil {
		return err
	}
	r.hung = r.cluster.Nodes[(leader+1)%r.cluster.size]
	if r.system.name == etcdSystem {
		return nil
	}
	pods := r.kubernetesLoad().Prefix + "pods/"
	for _, args := range [][]string{{"placement", "pause"}, {"shard", "split", "--at", pods}} {
		if err := r.cluster.Command(ctx, nil, args...); err != nil {
			return err
		}
	}
	return errors.Join(r.transferLeader(ctx, "/", r.cluster.Nodes[leader]), r.transferLeader(ctx, pods, r.hung))
}

func (r *conditionRun) hangFollower(ctx context.Context) error {
	if !bench.Sleep(ctx, conditionWarmup+hangDelay) {
		return nil
	}
	return r.hung.Process().Signal(syscall.SIGSTOP)
}
