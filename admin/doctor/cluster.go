package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/describe/upgrade"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// checkNodesJoining finds nodes of the --join list that were outside the cluster in both samples.
func checkNodesJoining(s *clusterState) (found []Finding) {
	for _, address := range s.now.GetJoining() {
		if slices.Contains(s.before.GetJoining(), address) {
			found = append(found, Finding{Severity: Warning, About: "cluster", What: "the node at " + address + " is in the --join list but has not joined",
				Todo: "check that it is running, and read its log to see what it is waiting for"})
		}
	}
	return found
}

// checkMinorityView warns that the other findings may be wrong. A node that is cut off sees the same as one whose
// cluster is down, and a load balancer may have chosen it.
func checkMinorityView(s *clusterState) *Finding {
	if s.metaShardServes() || 2*s.now.GetNodesLive() > s.now.GetNodes() {
		return nil
	}
	return &Finding{Severity: Note, What: fmt.Sprintf("this report comes from a node that can reach only %d of %d nodes", s.now.GetNodesLive(), s.now.GetNodes()),
		Todo: "if the others are running, this node is partitioned from them and they may still be available; " +
			"pass one of them to --endpoints"}
}

// checkOperations finds operations that take long for the bytes that they copy, and those that
// have failed recently.
func checkOperations(s *clusterState) (found []Finding) {
	const timeout, recent = 10 * time.Minute, time.Hour
	const minBytesPerSecond = 1 << 20
	for _, op := range s.operations {
		about := fmt.Sprintf("operation %d", op.GetId())
		running, ended := s.nowUnix-min(s.nowUnix, op.GetBeganUnix()), s.nowUnix-min(s.nowUnix, op.GetEndedUnix())
		switch {
		case op.GetState() == catalog.OperationRunning.String() && op.GetBeganUnix() > 0 && running > uint64(timeout.Seconds())+op.GetBytesTotal()/minBytesPerSecond:
			found = append(found, Finding{Severity: Warning, About: about, What: "taking longer than expected: " + describe.Operation(op), SinceSeconds: running, Doing: describe.Progress(op),
				Todo: fmt.Sprintf("to cancel it, run `kiloraft ops cancel %d`", op.GetId())})
		case op.GetState() == catalog.OperationFailed.String() && ended < uint64(recent.Seconds()):
			found = append(found, Finding{Severity: Note, About: about, What: "failed: " + describe.Operation(op) + ": " + op.GetReason(), SinceSeconds: ended, event: true})
		}
	}
	return found
}

func checkPlacementWorks(s *clusterState) (found []Finding) {
	if s.paused() {
		found = append(found, Finding{Severity: Warning, About: "placement", What: "paused: " + describe.Paused,
			Doing: "operations that you start manually still run", Todo: "run `kiloraft placement resume`"})
	}
	if !s.placementRuns && len(s.metaShardErrors) == 0 && s.metaShardServes() {
		found = append(found, Finding{Severity: Warning, About: "placement", What: "not running: the meta shard's new leader has not inspected the cluster yet",
			Todo: "if this persists, check the log of the node that leads the meta shard (`kiloraft shard show 1`)"})
	}
	return found
}

func checkMetaShardAnswers(s *clusterState) (found []Finding) {
	if !s.metaShardServes() {
		return nil // checkLeaders has found that
	}
	for _, text := range s.metaShardErrors {
		found = append(found, Finding{Severity: Warning, About: "cluster",
			What: "a request to the meta shard failed: " + text})
	}
	return found
}

func checkSettings(s *clusterState) (found []Finding) {
	for _, setting := range s.settings {
		if setting.GetProblem() != "" {
			found = append(found, Finding{Severity: Warning, About: "setting " + setting.GetName(), What: "nodes cannot parse its value: " + setting.GetProblem(),
				Doing: "nodes are using its previous value",
				Todo:  fmt.Sprintf("run `kiloraft settings set %s VALUE`", setting.GetName())})
		}
	}
	return found
}

func checkVersions(s *clusterState) *Finding {
	nodes := map[string][]uint64{} // by version
	for _, n := range s.now.GetNodeInfos() {
		if n.GetLive() {
			nodes[n.GetVersion()] = append(nodes[n.GetVersion()], n.GetId())
		}
	}
	if len(nodes) < 2 || upgrade.Of(s.now.GetNodeInfos()).Phase == upgrade.Mixed { // checkUpgrade says more
		return nil
	}
	var texts []string
	for version, ids := range nodes {
		texts = append(texts, fmt.Sprintf("%s on %s", cmp.Or(version, "unknown"), words.List(ids)))
	}
	slices.Sort(texts)
	return &Finding{Severity: Warning, What: "nodes are running different versions: " + strings.Join(texts, "; "), Todo: "restart the nodes with the same binary, one at a time; see `kiloraft upgrade status`"}
}

// checkUpgrade finds an upgrade that has not ended, and nodes that it has left behind. Operators may watch new
// binaries for weeks before they finalize, so that is only a note.
func checkUpgrade(s *clusterState) (found []Finding) {
	u := upgrade.Of(s.now.GetNodeInfos())
	for _, n := range u.Refused {
		what, todo, _ := strings.Cut(n.Why.Error(), "; ")
		found = append(found, Finding{Severity: Warning, About: nodeName(n.ID), What: "rejected by the other nodes: " + what, Todo: todo})
	}
	if u.Phase == upgrade.Finalized {
		return found
	}
	f := Finding{Severity: Warning, About: "cluster"}
	if u.Phase == upgrade.Upgraded {
		f.Severity = Note
	}
	f.What, f.Todo = u.Describe()
	return append(found, f)
}

// checkBalance compares the serving nodes with the most and the fewest replicas, and likewise
// leaders.
func checkBalance(s *clusterState) (found []Finding) {
	const minDifference = 8
	for _, kind := range []struct {
		name    string
		leaders bool
		count   func(*pb.NodeInfo) uint64
	}{{"replicas", false, (*pb.NodeInfo).GetShards}, {"leaders", true, (*pb.NodeInfo).GetLeaders}} {
		var least, most *pb.NodeInfo
		for _, n := range s.now.GetNodeInfos() {
			if !n.GetLive() || n.GetState() != shard.Serving.String() || kind.leaders && n.GetSlowSeconds() > 0 {
				continue
			}
			if s.isPinned(n.GetId()) {
				continue
			}
			if home := s.now.GetHome(); len(home) > 0 && slices.Contains(home, n.GetId()) != kind.leaders {
				continue // only nodes at home lead, and they may have more replicas for that
			}
			if least == nil || kind.count(n) < kind.count(least) {
				least = n
			}
			if most == nil || kind.count(n) > kind.count(most) {
				most = n
			}
		}
		if kind.leaders && s.now.GetGatheredOn() != 0 {
			continue
		}
		if least == nil || kind.count(most) < kind.count(least)+minDifference || kind.count(most) < 2*kind.count(least) {
			continue
		}
		f := Finding{Severity: Note, About: "cluster",
			What:  fmt.Sprintf("node %d has %s %s, and node %d has %s", most.GetId(), words.Count(kind.count(most)), kind.name, least.GetId(), words.Count(kind.count(least))),
			Doing: "placement rebalances them unless something prevents it; see `kiloraft placement explain`"}
		switch {
		case s.paused():
			f.Doing, f.Todo = "no rebalancing, because placement is paused", "run `kiloraft placement resume`"
		case !kind.leaders && s.setting(catalog.PlacementRebalance) == "false": // it does not apply to leaders
			f.Doing, f.Todo = "no rebalancing, because placement.rebalance is false", "run `kiloraft settings set placement.rebalance true`"
		}
		found = append(found, f)
	}
	return found
}

// checkHome finds a locality in placement.leaders that no node has.
func checkHome(s *clusterState) *Finding {
	for _, listed := range meta.LeaderPolicy(s.setting(catalog.PlacementLeaders)).Localities() {
		inside := func(n *pb.NodeInfo) bool { return meta.InLocality(shard.Locality(n.GetLocality()), listed) }
		if !slices.ContainsFunc(s.now.GetNodeInfos(), inside) {
			return &Finding{Severity: Note,
				What: fmt.Sprintf("placement.leaders lists %s, but no node has that locality", listed),
				Todo: "compare it with the localities in `kiloraft node list`"}
		}
	}
	return nil
}

func checkNodeCount(s *clusterState) *Finding {
	switch s.now.GetNodes() + uint64(len(s.now.GetJoining())) {
	case 0, 1:
		return &Finding{Severity: Note, What: "there is only one node: if it is lost, all data is lost", Todo: "add two nodes: for each, " + s.advice().addNodes}
	case 2:
		return &Finding{Severity: Note, What: "there are only two nodes: if either stops, shards with voters on both lose quorum", Todo: "add a node: " + s.advice().addNodes}
	}
	return nil
}

// checkLogLevel finds a level that was forgotten. Unlike a flag, the setting survives restarts.
func checkLogLevel(s *clusterState) *Finding {
	switch s.setting(catalog.LogLevel) {
	case "debug":
		return &Finding{Severity: Note, What: "log.level is debug: all nodes log every call, which slows them down",
			Todo: "when you have finished debugging, run `kiloraft settings set log.level default`"}
	case "error":
		return &Finding{Severity: Note, What: "log.level is error: no node logs warnings, whatever its --log-level is",
			Todo: "to see them again, run `kiloraft settings set log.level default`"}
	}
	return nil
}

func checkEncryption(s *clusterState) *Finding {
	if !s.plaintext {
		return nil
	}
	return &Finding{Severity: Note, What: "TLS is disabled (--insecure); any local user has full access",
		Todo: "in production, start nodes with --certs-dir; see `kiloraft cert --help`"}
}
