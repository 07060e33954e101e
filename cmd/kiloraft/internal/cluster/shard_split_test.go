package cluster

import (
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestShardSplitPrintsTheRangesOfTheNewShards(t *testing.T) {
	split := func(parent, child uint64, start, at, end string) *kiloraftpb.ShardSplit {
		return &kiloraftpb.ShardSplit{Key: []byte(at),
			Parent: &kiloraftpb.Descriptor{Id: parent, Start: shard.UserKey([]byte(start)), End: shard.UserKey([]byte(at))},
			Child:  &kiloraftpb.Descriptor{Id: child, Start: shard.UserKey([]byte(at)), End: shard.UserKey([]byte(end))}}
	}
	address := clitest.Serve(t, &clitest.Cluster{OnSplit: func(*kiloraftpb.SplitShardRequest) (*kiloraftpb.SplitShardResponse, error) {
		return &kiloraftpb.SplitShardResponse{Splits: []*kiloraftpb.ShardSplit{
			split(2, 4, "a", "c", "g"), split(2, 5, "a", "g", "m"), split(3, 6, "m", "t", "z"),
		}}, nil
	}})
	args := []string{"shard", "split", "--endpoints", address, "--at", "c", "--at", "g", "--at", "t"}
	clitest.Command{}.Run(t, args...).Prints(t, `split shard 2 at "c": new shard 4 covers [c, g)
split shard 2 at "g": new shard 5 covers [g, m)
split shard 3 at "t": new shard 6 covers [t, z)
`)
	clitest.Command{}.Run(t, append(args, "--dry-run")...).Prints(t, `dry run: would split shard 2 at "c": a new shard would cover [c, g)
dry run: would split shard 2 at "g": a new shard would cover [g, m)
dry run: would split shard 3 at "t": a new shard would cover [t, z)
`)
}
