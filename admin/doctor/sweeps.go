package doctor

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// stalledSweepSeconds returns the age from which a sweep that does not advance is critical. It is above what an
// election takes.
func stalledSweepSeconds(sample *pb.StatusResponse) float64 {
	var longest float64
	for _, n := range sample.GetNodeInfos() {
		longest = max(longest, n.GetGauges()["election_timeout_seconds"])
	}
	return retry.ElectionTimeout(longest * float64(time.Second)).Extend(10 * time.Second).Seconds()
}

// sweepID identifies the sweep of one large delete in one shard.
type sweepID struct{ shard, revision uint64 }

// sweep is what a leader has reported.
type sweep struct {
	*pb.Sweep
	sweepID
	leader uint64
}

// sweepsOf returns the sweeps of a sample, in the order of its shards.
func sweepsOf(sample *pb.StatusResponse) (all []sweep) {
	for _, sh := range sample.GetShardInfos() {
		for _, s := range api.LeaderReplica(sh).GetSweeps() {
			all = append(all, sweep{s, sweepID{shardID(sh), s.GetRevision()}, sh.GetLeaderNode()})
		}
	}
	return all
}

// checkSweeps finds large deletes that were being swept in both samples. A node sweeps a few shards at a time, so a sweep
// has stalled only if none on its leader's node has advanced.
func checkSweeps(s *clusterState) (found []Finding) {
	now := map[sweepID]sweep{}
	for _, x := range sweepsOf(s.now) {
		now[x.sweepID] = x
	}
	lasting, advancing := map[uint64][]sweep{}, map[uint64]bool{} // by revision; by node
	for _, before := range sweepsOf(s.before) {
		x, lasts := now[before.sweepID]
		if lasts {
			lasting[x.revision] = append(lasting[x.revision], x)
		}
		if !lasts || !bytes.Equal(x.GetStart(), before.GetStart()) {
			advancing[before.leader] = true
		}
	}
	stalledSeconds := stalledSweepSeconds(s.now)
	for _, revision := range slices.Sorted(maps.Keys(lasting)) {
		stalled := slices.DeleteFunc(slices.Clone(lasting[revision]), func(x sweep) bool {
			return advancing[x.leader] || x.GetAgeSeconds() < stalledSeconds
		})
		if len(stalled) == 0 {
			found = append(found, newSweepFinding(Note, "is in progress", lasting[revision]))
			continue
		}
		f := newSweepFinding(Critical, "is stuck", stalled)
		f.Todo = fmt.Sprintf("check the log of node %d, which leads shard %d; to let another node continue, run `kiloraft shard transfer-leader %d --to NODE`",
			stalled[0].leader, stalled[0].shard, stalled[0].shard)
		found = append(found, f)
	}
	return found
}

// newSweepFinding describes some sweeps of one delete.
func newSweepFinding(severity Severity, state string, sweeps []sweep) Finding {
	var ids []uint64
	var age float64
	start, end := sweeps[0].GetStart(), sweeps[0].GetEnd()
	for _, x := range sweeps {
		ids, age = append(ids, x.shard), max(age, x.GetAgeSeconds())
		start, end = shard.MinKey(start, x.GetStart()), shard.MaxKey(end, x.GetEnd())
	}
	what, keys := "the large delete", "the remaining keys"
	if sweeps[0].GetLease() != 0 {
		what, keys = "the revocation of lease "+shard.LeaseID(sweeps[0].GetLease()).String(), "its keys"
	}
	return Finding{Severity: severity, About: shardNames(ids), SinceSeconds: uint64(age),
		What: fmt.Sprintf("%s at revision %d %s: reads, writes and watches of %s in [%s, %s) are blocked", what, sweeps[0].revision, state, keys,
			describe.Bound(shard.FormatKey(start)), describe.Bound(shard.FormatKey(end))),
		Doing: "the delete is committed, and the leaders are removing its keys in batches"}
}
