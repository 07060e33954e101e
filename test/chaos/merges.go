package main

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// mergeActions are the work of a second operator, so that a short run has several merges. After "unsplit" placement merges by itself.
var mergeActions = []fault{
	{kind: "merge", durationMin: 0, durationMax: 200 * time.Millisecond, inject: atBorder("merge")},
	{kind: "merge", durationMin: 0, durationMax: 200 * time.Millisecond, inject: atBorder("merge")},
	{kind: "unsplit", durationMin: 0, durationMax: 200 * time.Millisecond, inject: atBorder("unsplit")},
	{kind: "resplit", durationMin: 0, durationMax: 200 * time.Millisecond, inject: splitAndMerge},
}

// shardsMin is the number of shards below which no operator removes a border.
const shardsMin = 3 * keyRanges

// atBorder returns an action that runs a command for the start of a random shard.
func atBorder(command string) func(*nemesis, *rand.Rand) (string, func() error, error) {
	return func(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
		at := rnd.Uint64()
		all, err := nem.shards(nem.ctx, operatorTimeout)
		all = slices.DeleteFunc(all, func(s localcluster.Shard) bool { return s.Keyspace != "user" || s.Start == "" })
		if err != nil || len(all) < shardsMin || !nem.newestVersion.Load() {
			return "", nil, errBusy
		}
		return nem.runCommand("shard", command, "--at", all[at%uint64(len(all))].Start), nil, nil
	}
}

// splitAndMerge splits a shard where large deletes sweep. Healing merges it again.
func splitAndMerge(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	at := shard.FormatUserKey(bulkKey(rnd.IntN(len(bulkPrefixes)), rnd.IntN(bulkKeys)))
	if all, err := nem.shards(nem.ctx, operatorTimeout); err != nil || len(all) >= shardsMax+nem.busyShards || !nem.newestVersion.Load() {
		return "", nil, errBusy
	}
	return nem.runCommand("shard", "split", "--at", at), func() error {
		if _, err := nem.shards(nem.ctx, operatorTimeout); err == nil { // the listing lets the census see the child
			nem.logf("%-10s %s", "resplit", nem.runCommand("shard", "merge", "--at", at))
		}
		return nil
	}, nil
}

// useNewestVersion lets the run use large deletes and merges. Placement merges after seconds.
func (c *cluster) useNewestVersion(ctx context.Context) error {
	c.newestVersion.Store(true)
	return c.runCLI(ctx, 10*time.Second, nil, "settings", "set", "merge.after", "2s")
}

// shardCensus has every shard that was ever listed. Only a merge makes a shard go away. It is safe for concurrent use.
type shardCensus struct {
	mu   sync.Mutex
	seen map[uint64]bool
}

func (c *shardCensus) add(all []localcluster.Shard) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.seen == nil {
		c.seen = map[uint64]bool{}
	}
	for _, s := range all {
		c.seen[s.ID] = true
	}
}

// merges returns how many shards are gone from the last listing. It misses those that no listing had.
func (c *shardCensus) merges(last []localcluster.Shard) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.seen) - len(last)
}
