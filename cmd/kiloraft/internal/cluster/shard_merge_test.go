package cluster

import (
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestShardMerge(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{OnMerge: func(q *kiloraftpb.MergeShardsRequest) (*kiloraftpb.MergeShardsResponse, error) {
		r := &kiloraftpb.MergeShardsResponse{Bytes: 3 << 20,
			Left:     &kiloraftpb.Descriptor{Id: 2, Start: shard.UserKey([]byte("a"))},
			Right:    &kiloraftpb.Descriptor{Id: 3, Start: shard.UserKey(q.Key), End: shard.UserSpan().End},
			Forecast: &kiloraftpb.Forecast{Changes: []*kiloraftpb.ForecastChange{{Kind: "move", Shard: 3, SourceNode: 4, TargetNode: 1, Bytes: 1 << 20}}}}
		switch {
		case len(q.Key) == 0:
			return nil, shard.InputSplitKeys.Invalidf("is empty")
		case string(q.Key) == "fails":
			r.Operation = &kiloraftpb.Operation{Id: 7, State: "failed", Reason: "node 3 is dead"}
		case !q.DryRun:
			r.Operation = &kiloraftpb.Operation{Id: 7, State: "done"}
		}
		return r, nil
	}})
	merge := func(args ...string) clitest.Result {
		return clitest.Command{}.Run(t, append([]string{"shard", "merge", "--endpoints", address}, args...)...)
	}
	merge("--at", `m\x00`).Prints(t, `merged shards 2 and 3 at "m\x00": shard 2 has [a, –) with about 3.0 MiB`+"\n")
	merge("--at", "m", "-o", "json").HasJSON(t, `{"at": "m", "shard": 2, "absorbed_shard": 3, "start": "a", "end": "", "operation": 7, "dry_run": false}`)
	merge("--at", "m", "--dry-run").Prints(t, `dry run: nothing was changed; the command would
  move the replica of shard 3 from node 4 to node 1, about 1.0 MiB
  merge shards 2 and 3 at "m": shard 2 then has [a, –) with about 3.0 MiB
`)
	merge("--at", "fails").Fails(t, cli.ExitFailed, "operation 7 failed: node 3 is dead")
	merge().Fails(t, cli.ExitUsage, "--at is missing")
	merge("--at", "").Fails(t, cli.ExitUsage, "--at is empty")
	merge("--at", "a", "--at", "b").Fails(t, cli.ExitUsage, "a merge removes only one boundary")
}

func TestShardUnsplit(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{OnUnsplit: func(q *kiloraftpb.UnsplitShardsRequest) (*kiloraftpb.UnsplitShardsResponse, error) {
		r := &kiloraftpb.UnsplitShardsResponse{}
		for i, key := range q.Keys {
			r.Borders = append(r.Borders, &kiloraftpb.Border{Key: key, Shard: uint64(3 + i), WasKept: i == 0})
		}
		return r, nil
	}})
	unsplit := func(args ...string) clitest.Result {
		return clitest.Command{}.Run(t, append([]string{"shard", "unsplit", "--endpoints", address}, args...)...)
	}
	unsplit("--at", "m", "--at", "t").Prints(t, `placement may remove the boundary at "m", where shard 3 starts
the boundary at "t", where shard 4 starts, was not kept
`)
	unsplit("--at", "m", "--dry-run", "-o", "json").HasJSON(t, `[{"at": "m", "shard": 3, "was_kept": true, "dry_run": true}]`)
	unsplit("--all").Prints(t, "nothing to do: no boundary is kept\n")
	unsplit().Fails(t, cli.ExitUsage, "--at or --all is missing")
	unsplit("--all", "--at", "m").Fails(t, cli.ExitUsage, "not both")
}
