package doctor

import (
	"cmp"
	"fmt"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/quarantine"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/placement/catalog"
	"github.com/kiloraft/kiloraft/server/internal/incarnation"
	"github.com/kiloraft/kiloraft/shard"
)

func checkNodesAnswer(s *clusterState, n *pb.NodeInfo) *Finding {
	if n.GetLive() {
		return nil
	}
	f := &Finding{Severity: Warning, What: "unreachable at " + n.GetAddress(), SinceSeconds: n.GetSilentSeconds(),
		Doing: n.GetOutlook(), Todo: "restart it with its existing store, then run `kiloraft status --wait`"}
	switch {
	case !s.metaShardServes():
		f.Doing = "its replicas cannot be replaced while the meta shard has no leader"
	case s.paused():
		f.Doing, f.Todo = "its replicas will not be replaced while placement is paused", "restart it with its existing store, or run `kiloraft placement resume`"
	case n.GetDead():
		f.Todo += fmt.Sprintf(". Only if it is permanently lost, run `kiloraft node decommission %d`, "+
			"which cannot be undone", n.GetId())
	}
	if r := s.refusedStore(n.GetId()); r != nil {
		f.What += fmt.Sprintf("; a process at %s was rejected, because its store is a copy or was rolled back", r.GetAddress())
		f.Todo = "start the node with its most recent store; if that is lost, " + replaceNodeText(fmt.Sprint(n.GetId()))
	}
	return f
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
		Todo:  fmt.Sprintf("delete the copy at %s; to add a node there, start it with an empty store and --join", r.GetAddress())}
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

// replaceNodeText returns the steps that replace all replicas of a node. Without --join an empty
// store would create a new cluster. With it the node gets a new ID, and the old one still has its
// replicas until it is decommissioned.
func replaceNodeText(id string) string {
	return fmt.Sprintf("stop node %s, empty its store, start it with --join, then run `kiloraft node decommission %s`; replace only one node at a time", id, id)
}

// checkSlowNodes finds nodes that most other nodes find slow.
func checkSlowNodes(s *clusterState, n *pb.NodeInfo) *Finding {
	if n.GetSlowSeconds() == 0 {
		return nil
	}
	f := &Finding{Severity: Warning, What: fmt.Sprintf("slow: other nodes often wait more than %s for its responses, or its disk is far slower than theirs", words.Duration(placement.SlowDelay)), SinceSeconds: n.GetSlowSeconds(),
		Doing: "all its leaders have moved to faster nodes; it can lead again once it has been healthy for a minute",
		Todo:  "check its machine and network for a paused process, swapping, a busy CPU or disk, or packet loss"}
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

func checkCertificates(s *clusterState, n *pb.NodeInfo) *Finding {
	return checkExpiry(s, n, "certificate_expiry_seconds", "its certificate", "create a new one in the same directory (`kiloraft cert create-node`)")
}

func checkEtcdCertificate(s *clusterState, n *pb.NodeInfo) *Finding {
	return checkExpiry(s, n, "etcd_certificate_expiry_seconds", "the certificate of its etcd client port", "replace the files of --cert-file and --key-file")
}

// checkExpiry finds a certificate that expires soon, according to a gauge.
func checkExpiry(s *clusterState, n *pb.NodeInfo, gauge, certificate, remedy string) *Finding {
	const warningTime, criticalTime = 30 * 24 * time.Hour, 3 * 24 * time.Hour
	expiry, ok := n.GetGauges()[gauge]
	left := time.Unix(int64(expiry), 0).Sub(time.Unix(int64(s.nowUnix), 0)) // Sub saturates at 292 years
	if !ok || left >= warningTime {
		return nil
	}
	f := &Finding{Severity: Warning, What: certificate + " expires in " + words.Elapsed(left.Seconds()),
		Todo: remedy + "; the node reloads it without a restart"}
	switch {
	case left <= 0:
		f.Severity, f.What = Critical, certificate+" has expired"
	case left < criticalTime:
		f.Severity = Critical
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
