package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	busyShardsMax = 2000
	// busyPutsPerSecond is the most that all busy shards get together. A put keeps its shard awake for half a second.
	busyPutsPerSecond = 600
	busyValueBytes    = 256
	// crowdedGroups is the default of raftgroup.Config.CrowdedGroups.
	crowdedGroups       = 128
	crowdSampleInterval = time.Second
	// healTimeoutPerShard is for the replicas of a lost disk.
	healTimeoutPerShard = 200 * time.Millisecond
)

// busyShards are further shards, each with one key and a client that overwrites it. The watchers check these writes.
type busyShards struct {
	count            int
	healing          *atomic.Int32 // see cluster
	puts             atomic.Int64  // acknowledged
	samples, crowded int           // reports of a node, and those in which it was crowded
}

func busyKey(i int) string { return fmt.Sprintf("\xd0busy/%05d", i) }

func (c *cluster) splitBusyShards(ctx context.Context) error {
	const keysPerCommand = 250
	var flags []string
	for i := range c.busyShards {
		flags = append(flags, "--at="+shard.FormatUserKey([]byte(busyKey(i))))
	}
	for chunk := range slices.Chunk(flags, keysPerCommand) {
		if err := c.runCLI(ctx, startTimeout, nil, append([]string{"shard", "split"}, chunk...)...); err != nil {
			return err
		}
	}
	return nil
}

func (wl *workload) busyShardsRest() bool { return wl.suspended.Load() || wl.busy.healing.Load() > 0 }

// keepBusy overwrites the key of a busy shard.
func (w *worker) keepBusy(i int) {
	key, meanPause := busyKey(i), time.Duration(w.busy.count)*time.Second/busyPutsPerSecond
	for !w.stopped.Load() {
		time.Sleep(randomDuration(w.rnd, 0, 2*meanPause))
		if w.busyShardsRest() {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		revision, err := w.client.Put(ctx, []byte(key), fmt.Appendf(nil, "%*s", busyValueBytes, w.value()))
		cancel()
		if err == nil {
			w.busy.puts.Add(1)
			w.watchers.acknowledged.Store(revision, key)
		}
	}
}

// sampleCrowding counts how often the nodes that answer are crowded.
func (wl *workload) sampleCrowding() {
	nodes := kiloraftpb.NewClusterClient(wl.etcd.ActiveConnection())
	for ; !wl.stopped.Load(); time.Sleep(crowdSampleInterval) {
		if wl.busyShardsRest() {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		status, _ := nodes.Status(ctx, &kiloraftpb.StatusRequest{}) // a fault may prevent it
		cancel()
		for _, n := range status.GetNodeInfos() {
			if asleep, ok := n.GetGauges()["replicas_asleep"]; ok {
				wl.busy.samples++
				if float64(n.GetShards())-asleep > crowdedGroups {
					wl.busy.crowded++
				}
			}
		}
	}
}

// compareManyReplicas compares one shard in stride, with several commands at once: `debug check --all` would take minutes.
// It repeats only the checks that were incomplete, of the shards that still exist.
func (c *cluster) compareManyReplicas(ctx context.Context, r *report, stride int) error {
	const shardsPerCommand = 5
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var same sync.Map // by ID
	for remainder := rand.N(stride); ; {
		all, err := c.shards(ctx, 20*time.Second)
		var ids []string
		for _, s := range all {
			if _, done := same.Load(s.ID); !done && int(s.ID)%stride == remainder {
				ids = append(ids, fmt.Sprint(s.ID))
			}
		}
		chunks := slices.Collect(slices.Chunk(ids, shardsPerCommand))
		compare := func(i int) error {
			checks, err := c.debugCheck(ctx, chunks[i]...)
			for _, k := range checks {
				if k.Verdict == "same" {
					same.Store(k.Shard, true)
				}
			}
			return err
		}
		switch err = errors.Join(err, inParallel(len(chunks), func(int) func(int) error { return compare })); {
		case err == nil:
			r.shards = len(all) / stride
			return nil
		case ctx.Err() != nil || c.failures.failed():
			return fmt.Errorf("replicas cannot be compared: %w", err)
		}
	}
}

// check returns an error if the run has not tested crowded nodes. The clients must be stopped.
func (b *busyShards) check() error {
	if b.count > 0 && (b.crowded <= b.samples/3 || b.puts.Load() == 0) {
		return fmt.Errorf("%v; more than a third must be crowded: use more shards, or fewer nodes", b)
	}
	return nil
}

func (b *busyShards) String() string {
	return fmt.Sprintf("%d busy shards: %d puts acknowledged; a node was crowded in %d of %d samples",
		b.count, b.puts.Load(), b.crowded, b.samples)
}
