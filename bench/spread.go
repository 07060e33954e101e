package bench

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// ShardsFunc returns the shards that may have keys of the run, in the order of their keys.
type ShardsFunc func(ctx context.Context) ([]*kiloraftpb.ShardInfo, error)

// Spread says which part of the cluster took the load. It maps a sample of the operations' keys to the shards as they
// are at the end of the run, so the requests of other programs do not count.
type Spread struct {
	Shards  int `json:"shards"`
	Leaders int `json:"leaders"` // nodes that lead these shards
	Nodes   int `json:"nodes"`   // the leaders and, if the run has written, their followers
}

// maxSampledKeys is enough to find each of 10,000 equally loaded shards.
const maxSampledKeys = 1 << 18

// keySample keeps the numbers of evenly spaced keys. When it is full, it drops every other one.
type keySample struct {
	keys     []uint64
	seen     uint64
	skipMask uint64 // one less than the distance, which is a power of two
}

func (s *keySample) add(key uint64) {
	if s.seen++; s.seen&s.skipMask != 0 {
		return
	}
	if s.keys = append(s.keys, key); len(s.keys) == maxSampledKeys {
		for i := range maxSampledKeys / 2 {
			s.keys[i] = s.keys[2*i+1]
		}
		s.keys, s.skipMask = s.keys[:maxSampledKeys/2], 2*s.skipMask+1
	}
}

// readSpread returns nil if the cluster does not answer.
func readSpread(ctx context.Context, c *Config, sample []uint64, written bool) *Spread {
	if c.Shards == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	shards, err := c.Shards(ctx)
	if err != nil || len(shards) == 0 {
		return nil
	}
	loaded, builder := make([]bool, len(shards)), newKeyBuilder(c)
	for _, number := range sample {
		i, starts := slices.BinarySearchFunc(shards, shard.UserKey(builder.key(number)),
			func(s *kiloraftpb.ShardInfo, key []byte) int {
				return bytes.Compare(s.GetDescriptor_().GetStart(), key)
			})
		if !starts {
			i = max(i-1, 0)
		}
		loaded[i] = true
	}
	count, leaders, nodes := 0, map[uint64]bool{}, map[uint64]bool{}
	for i, s := range shards {
		if !loaded[i] {
			continue
		}
		count++
		for _, replica := range s.GetDescriptor_().GetReplicas() {
			node := replica.GetNode()
			if node == s.GetLeaderNode() {
				leaders[node] = true
			}
			if written || node == s.GetLeaderNode() {
				nodes[node] = true
			}
		}
	}
	return &Spread{Shards: count, Leaders: len(leaders), Nodes: len(nodes)}
}

func (s *Spread) text(c *Cluster) string {
	return fmt.Sprintf("went to %s of %s and %d of %s; the leaders are on %s", words.Count(s.Shards),
		words.Plural(c.Shards, "shard"), s.Nodes, words.Plural(max(c.Nodes, s.Nodes), "node"),
		words.Plural(s.Leaders, "node"))
}

// shardsPerNode is the number of loaded shards that advice suggests for each node.
const shardsPerNode = 4

// advice returns what to do if the run has measured only a small part of the cluster, or "".
func (s *Spread) advice(c *Cluster) string {
	idle, split := c.Nodes-s.Nodes, fmt.Sprintf("pass --shards %d", shardsPerNode*c.Nodes)
	switch mostIdle := idle > 0 && 2*idle >= c.Nodes; {
	case s.Shards == 0:
		return ""
	case mostIdle && s.Shards < c.Nodes:
		return fmt.Sprintf("%d of %d nodes were idle; to measure the whole cluster, %s", idle, c.Nodes, split)
	case mostIdle:
		return fmt.Sprintf("%d of %d nodes were idle; raise --warmup so that placement can spread the --shards, "+
			"or run `kiloraft placement explain`", idle, c.Nodes)
	case 2*s.Shards <= c.Nodes:
		return fmt.Sprintf("%d of %d nodes led no shard of the run; to measure the whole cluster, %s",
			c.Nodes-s.Leaders, c.Nodes, split)
	}
	return ""
}
