package node

import (
	"bytes"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
)

// recheckBackoff has the pauses between the checks of a disputed shard.
var recheckBackoff = retry.Backoff{Min: time.Second, Max: 30 * time.Second}

// dispute is a shard whose replicas were found to differ. It lasts until all have one digest in one check. It belongs
// to the arbiter's queue, but others read levels under Arbiter.mu.
type dispute struct {
	levels    memberLevels      // nil until the end of its first round
	tried     []shard.ReplicaID // as successors
	checks    int               // that this node has begun
	checkedAt time.Duration
}

type memberLevels map[shard.ReplicaID]quarantine.Level

// isElected reports whether a replica leads its raft group, even if it does not serve.
func isElected(r *replica.Replica) bool { return r.Leadership().Leader == r.Self() }

// handOver asks a leader that may not serve to hand over, and reports whether it has a successor. That has a lower
// level, so leadership never goes round in a circle.
func (d *dispute) handOver(r *replica.Replica, level quarantine.Level, targets nodeRanks) bool {
	if level.MayLead() || !isElected(r) {
		d.tried = nil
		return false
	}
	state, _ := r.State()
	better := slices.DeleteFunc(slices.Clone(state.Descriptor.Replicas), func(m shard.Replica) bool {
		return d.levels[m.ID] >= level
	})
	target, ok := handOverTarget(better, r.Group().Status().Progress, d.tried, targets)
	if !ok {
		return false
	}
	if slices.Contains(d.tried, target.ID) { // as all others were
		d.tried = nil
	}
	d.tried = append(d.tried, target.ID)
	r.Group().TransferLeader(target.ID, func(error) {}) // the next round tries again
	return true
}

// memberReports has the reports of those replicas of one shard that have answered.
type memberReports map[shard.ReplicaID]*pb.ReplicaInfo

// vote returns a member's part in the check with an index.
func (m memberReports) vote(id shard.ReplicaID, index uint64) quarantine.Vote {
	v, check := quarantine.Vote{Level: quarantine.Level(m[id].GetQuarantine())}, m[id].GetCheck()
	if check.GetIndex() != index {
		return v
	}
	switch replica.CheckState(check.GetState()) {
	case replica.CheckSame, replica.CheckDiffers:
		v.Digest = check.Digest
	case replica.CheckComputing, replica.CheckWaiting:
		v.Pending = true
	}
	return v
}

// judge returns a member's level by its last check.
func (m memberReports) judge(id shard.ReplicaID, d *shard.Descriptor) quarantine.Level {
	index := m[id].GetCheck().GetIndex()
	var voters []quarantine.Vote
	for _, r := range d.Replicas {
		if r.Role == shard.Voter {
			voters = append(voters, m.vote(r.ID, index))
		}
	}
	return quarantine.Judge(m.vote(id, index), voters)
}

// agree reports whether all members are trusted, and have one digest in the check with an index.
func (m memberReports) agree(index uint64, d *shard.Descriptor) bool {
	return !slices.ContainsFunc(d.Replicas, func(r shard.Replica) bool {
		v, check := m.vote(r.ID, index), m[r.ID].GetCheck()
		return v.Level != quarantine.Trusted || v.Digest == nil || !bytes.Equal(v.Digest, check.LeaderDigest)
	})
}

func (m memberReports) computing() bool {
	for _, info := range m { //order-free: any will do
		if replica.CheckState(info.GetCheck().GetState()) == replica.CheckComputing {
			return true
		}
	}
	return false
}

// levels returns the members' levels. One that has not answered keeps its old one.
func (m memberReports) levels(d *shard.Descriptor, old memberLevels) memberLevels {
	levels := memberLevels{}
	for _, r := range d.Replicas {
		levels[r.ID] = old[r.ID]
		if info := m[r.ID]; info != nil {
			levels[r.ID] = quarantine.Level(info.Quarantine)
		}
	}
	return levels
}
