package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api/describe"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/incarnation"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
)

func checkNodesAnswer(s *clusterState, n *pb.NodeInfo) *Finding {
	if n.GetLive() {
		return nil
	}
	f := &Finding{Severity: Warning, What: "unreachable at " + n.GetAddress(), SinceSeconds: n.GetSilentSeconds(),
		Doing: n.GetOutlook(), Todo: "restart it with its existing store, then run `kiloraft status --wait`"}
	if n.GetName() != "" {
		f.What += " (" + describe.MemberName(n.GetName()) + ")"
	}
	if successor := s.successorOf(n); successor != 0 {
		f.What = fmt.Sprintf("replaced by node %d, which has taken its address %s", successor, n.GetAddress())
		f.Todo = fmt.Sprintf("%srun `kiloraft node decommission %d` to remove the old ID",
			s.beforeRemovalText(n.GetId()), n.GetId())
		return f
	}
	f.What += describe.LoneArea(s.now.GetNodeInfos(), n.GetId())
	switch {
	case !s.metaShardServes():
		f.Doing = "its replicas cannot be replaced while the meta shard has no leader"
	case s.paused():
		f.Doing, f.Todo = "its replicas will not be replaced while placement is paused", "restart it with its existing store, or run `kiloraft placement resume`"
	case n.GetDead() && s.holdsUpQuorum(n.GetId()): // a decommission would never end
		f.Todo += "; " + s.advice().recoverQuorum
	case n.GetDead():
		f.Todo += ". Only if it is permanently lost, " + s.beforeRemovalText(n.GetId()) + s.removeLostText(n.GetId())
	}
	if r := s.refusedStore(n.GetId()); r != nil {
		f.What += fmt.Sprintf("; a process at %s was rejected, because its store is a copy or was rolled back", r.GetAddress())
		f.Todo = "start the node with its most recent store; if that is lost, " + s.replaceNodeText(n.GetId())
	}
	return f
}

// successorOf returns the live node at the address of an unreachable one, or 0. It also returns 0 while any shard has a
// replica on the unreachable node, or may have one: that node's store could still be needed.
func (s *clusterState) successorOf(old *pb.NodeInfo) uint64 {
	hasReplica := func(sh *pb.ShardInfo) bool { return hasReplicaOn(sh, old.GetId()) }
	if !s.metaShardServes() || slices.ContainsFunc(s.now.GetShardInfos(), hasReplica) {
		return 0
	}
	for _, n := range s.now.GetNodeInfos() {
		if n.GetLive() && n.GetAddress() == old.GetAddress() {
			return n.GetId()
		}
	}
	return 0
}

// checkCopiedStores finds live nodes of whose store a copy was started.
func checkCopiedStores(s *clusterState, n *pb.NodeInfo) *Finding {
	const reportedFor = time.Hour // a refused copy does not connect again, so nobody knows whether it still exists
	r := s.refusedStore(n.GetId())
	if r == nil || r.GetAgeSeconds() > uint64(reportedFor.Seconds()) {
		return nil
	}
	return &Finding{Severity: Warning, SinceSeconds: r.GetAgeSeconds(), event: true,
		What:  fmt.Sprintf("a process at %s was started on a copy of its store; the node itself is at %s", r.GetAddress(), n.GetAddress()),
		Doing: "the copy is permanently rejected",
		Todo:  fmt.Sprintf("delete the copy at %s; to add a node there, %s", r.GetAddress(), s.advice().addNodes)}
}

// refusedStore returns the latest refusal of a process with a node's store by any other node, or nil.
func (s *clusterState) refusedStore(node uint64) (latest *pb.RefusedStore) {
	for _, witness := range s.now.GetNodeInfos() {
		for _, r := range witness.GetRefusedStores() {
			if r.GetNode() == node && (latest == nil || r.GetAgeSeconds() < latest.GetAgeSeconds()) {
				latest = r
			}
		}
	}
	return latest
}

// checkSlowNodes finds nodes that most other nodes find slow.
func checkSlowNodes(s *clusterState, n *pb.NodeInfo) *Finding {
	if n.GetSlowSeconds() == 0 {
		return nil
	}
	f := &Finding{Severity: Warning, What: fmt.Sprintf("slow: other nodes often wait more than %s for its responses, or its disk or its link is far slower than theirs",
		words.Duration(placement.SlowDelay)), SinceSeconds: n.GetSlowSeconds(),
		Doing: "all its leaders have moved to faster nodes; it can lead again once it has been healthy for a minute",
		Todo:  "check its machine and network for a paused process, swapping, a busy CPU or disk, packet loss, or too little bandwidth"}
	if n.GetLeaders() > 0 {
		f.Doing = fmt.Sprintf("it still leads %s; leadership is moving to voters on faster nodes", words.Plural(n.GetLeaders(), "shard"))
	}
	if s.paused() {
		f.Doing = "its leaders will not move while placement is paused"
		f.Todo = "run `kiloraft placement resume`; " + f.Todo
	}
	return f
}

// checkSetAside finds nodes whose replicas were outvoted, or removed by a recovery. They may have had what the
// cluster lacks since.
func checkSetAside(_ *clusterState, n *pb.NodeInfo) *Finding {
	copies := int(n.GetGauges()["set_aside_copies"])
	if copies == 0 {
		return nil
	}
	f := &Finding{Severity: Warning,
		What: fmt.Sprintf("replicas on this node were outvoted or removed by a recovery, "+
			"and may hold data that the cluster lacks; "+
			"copies are in its store's set-aside directory (%s in total, using up to %s)",
			words.Count(copies), words.Size(uint64(n.GetGauges()["set_aside_bytes"]))),
		Todo: "on its machine, run `kiloraft debug restore --store STORE/set-aside/N --dry-run` to list what differs " +
			"or is newer in copy N; write back the values that are correct, then delete that copy"}
	if copies >= quarantine.CopiesMax {
		f.Doing = "no more outvoted replicas are rebuilt on this node until you delete a copy"
	}
	return f
}

// checkSnapshotQueue finds nodes with a long queue that did not get shorter between the samples.
func checkSnapshotQueue(s *clusterState, n *pb.NodeInfo) *Finding {
	const maxQueued = 20
	queued, before := n.GetGauges()["snapshots_queued"], findNode(s.before, n.GetId()).GetGauges()["snapshots_queued"]
	if queued < maxQueued || queued < before {
		return nil
	}
	return &Finding{Severity: Warning, What: fmt.Sprintf("%.0f snapshots are waiting to be sent, and the queue is not shrinking", queued),
		Doing: "large snapshots are sent two at a time, at " + cmp.Or(s.setting(catalog.SnapshotRate), "a limited rate") + " per second",
		Todo:  "if the network allows it, increase the snapshot.rate setting"}
}

// checkRestarts finds nodes that have started much more often than the others, and recently.
func checkRestarts(s *clusterState, n *pb.NodeInfo) *Finding {
	const manyMore, recent = 5, time.Hour
	fewest := uint64(1<<64 - 1)
	for _, other := range s.now.GetNodeInfos() {
		if other.GetLive() {
			fewest = min(fewest, incarnation.Starts(other.GetIncarnation()))
		}
	}
	starts := incarnation.Starts(n.GetIncarnation())
	if starts < fewest+manyMore || n.GetUptimeSeconds() >= recent.Seconds() {
		return nil
	}
	return &Finding{Severity: Warning, What: fmt.Sprintf("may be crashing: it has started %d times, compared with %d for another node", starts, fewest),
		SinceSeconds: uint64(n.GetUptimeSeconds()), event: true, Todo: "check what it logged before its last start"}
}

func checkNodesLeaving(_ *clusterState, n *pb.NodeInfo) *Finding {
	switch n.GetState() {
	case shard.Draining.String():
		what := "drained: it leads no shards"
		if !n.GetLive() {
			what = "draining, and unreachable"
		} else if n.GetLeaders() > 0 {
			what = fmt.Sprintf("draining: it still leads %s", words.Plural(n.GetLeaders(), "shard"))
		}
		return &Finding{Severity: Note, What: what, Todo: fmt.Sprintf("to let it lead again, restart it or run `kiloraft node drain %d --undo`", n.GetId())}
	case shard.Decommissioning.String():
		return &Finding{Severity: Note, What: "being decommissioned",
			Doing: fmt.Sprintf("its replicas are moving to other nodes; %s left", words.Count(n.GetShards())), Todo: "run `kiloraft ops list` to see the progress"}
	}
	return nil
}
