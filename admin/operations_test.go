package admin

import (
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

func TestCopyProgress(t *testing.T) {
	at := func(p *pb.MemberProgress, role shard.Role) *pb.ShardInfo {
		v := withSpansAndBytes(newView(4, nil, nil, 1, 2, 3, 4), 1000)
		progress := v.reports[1].Replicas[0].Progress
		p.Replica = 4
		progress[3] = p
		return withRoles(v, shard.Voter, shard.Voter, shard.Voter, role)
	}
	for _, c := range []struct {
		name        string
		sh          *pb.ShardInfo
		to          uint64
		done, total uint64
	}{
		{"before the learner is there", withSpansAndBytes(newView(4, nil, nil, 1, 2, 3), 1000).shards()[0], 4, 0, 1000},
		{"waiting for the snapshot", at(&pb.MemberProgress{Snapshot: true}, shard.Learner), 4, 0, 1000},
		{"half of the snapshot", at(&pb.MemberProgress{Snapshot: true, SnapshotBytes: 500}, shard.Learner), 4, 500, 1000},
		{"a snapshot larger than the estimate", at(&pb.MemberProgress{Snapshot: true, SnapshotBytes: 1500}, shard.Learner), 4, 1000, 1000},
		{"snapshot installed", at(&pb.MemberProgress{Match: 15}, shard.Learner), 4, 1000, 1000},
		{"the replica is a voter", at(&pb.MemberProgress{Match: 20}, shard.Voter), 4, 1000, 1000},
		{"no target", at(&pb.MemberProgress{}, shard.Voter), 0, 0, 0},
		{"no leader", withSpansAndBytes(newView(4, nil, []uint64{1}, 1, 2, 3), 1000).shards()[0], 4, 0, 0},
	} {
		if done, total := copyProgress(c.sh, c.to); done != c.done || total != c.total {
			t.Errorf("%s: %d of %d, want %d of %d", c.name, done, total, c.done, c.total)
		}
	}
}
