package cluster

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// finding is a problem of the cluster, or a hint.
type finding struct {
	Severity     string `json:"severity"`
	About        string `json:"about"` // "node 3", "shard 7", "operation 4", "cluster"
	What         string `json:"what"`
	SinceSeconds uint64 `json:"since_seconds"` // 0: unknown
	Doing        string `json:"doing"`         // what happens automatically
	Todo         string `json:"todo"`          // what the operator can do

	event bool // it happened SinceSeconds ago; false: it has lasted for SinceSeconds
}

// Severities, the worst first.
const (
	severityCritical = "critical" // data is not served or differs, or will soon
	severityWarning  = "warning"  // becomes critical with time, or with one more failure
	severityNote     = "note"     // a hint; nothing is wrong
)

// clusterState is what checks judge.
type clusterState struct {
	before, now     sample
	interval        time.Duration // between the two samples
	nowUnix         uint64        // time of the second sample, in seconds
	operations      []*kiloraftpb.Operation
	settings        []*kiloraftpb.Setting
	placementRuns   bool
	explanations    map[uint64]string // by placement, of the shards that need something
	metaShardErrors []string          // different errors of requests to the meta shard
	plaintext       bool
}

// sample is what the nodes report at one time.
type sample struct {
	status *kiloraftpb.StatusResponse
	shards []*kiloraftpb.ShardInfo
}

// checks are all checks of doctor. Findings of the same severity are in this order.
var checks = []func(*clusterState) []finding{
	checkReplicasDiffer,
	checkReplicasStopped,
	checkOverlaps,
	checkLeaders,
	checkOldParts,
	checkVoters,
	checkNodesAnswer,
	checkCopiedStores,
	checkNodesJoining,
	checkMinorityView,
	checkSlowNodes,
	checkDiskStall,
	checkDiskSpace,
	checkShortRetention,
	checkSetAside,
	checkCertificates,
	checkDiskLatency,
	checkCompaction,
	checkJointConfigurations,
	checkOperations,
	checkPlacementWorks,
	checkMetaShardAnswers,
	checkSettings,
	checkSnapshotQueue,
	checkRestarts,
	checkVersions,
	checkUpgrade,
	checkNodesLeaving,
	checkEvenVoters,
	checkRefusedSplits,
	checkBusyShards,
	checkOldVersions,
	checkBalance,
	checkNodeCount,
	checkEncryption,
}

// runChecks returns all findings, the most severe first.
func runChecks(s *clusterState) []finding {
	var found []finding
	for _, check := range checks {
		found = append(found, check(s)...)
	}
	severities := []string{severityCritical, severityWarning, severityNote}
	slices.SortStableFunc(found, func(a, b finding) int {
		return cmp.Compare(slices.Index(severities, a.Severity), slices.Index(severities, b.Severity))
	})
	return found
}

// replaceNodeText returns the steps that replace all replicas of a node. Without --join an empty
// store would create a new cluster. With it the node gets a new ID, and the old one still has its
// replicas until it is decommissioned.
func replaceNodeText(id string) string {
	return fmt.Sprintf("stop node %s, empty its store, start it with --join, then run `kiloraft node decommission %s`; one node at a time", id, id)
}

func checkReplicasDiffer(s *clusterState) (found []finding) {
	for _, sh := range s.now.shards {
		for _, r := range sh.GetReplicas() {
			if r.GetCheck().GetDiffers() {
				id := sh.GetDescriptor_().GetId()
				found = append(found, finding{Severity: severityCritical, About: shardName(id),
					What: fmt.Sprintf("the replica on node %d differs from the leader's on node %d: one of them has lost or changed data", r.GetNode(), sh.GetLeaderNode()),
					Todo: fmt.Sprintf("`kiloraft debug check %d` shows which replica differs from the others; to replace those of its node, ", id) + replaceNodeText("ID")})
			}
		}
	}
	return found
}

func checkReplicasStopped(s *clusterState) (found []finding) {
	for _, sh := range s.now.shards {
		for _, r := range sh.GetReplicas() {
			if r.GetStopped() != "" {
				found = append(found, finding{Severity: severityCritical, About: shardName(sh.GetDescriptor_().GetId()),
					What: fmt.Sprintf("its replica on node %d has stopped: %s", r.GetNode(), r.GetStopped()),
					Todo: "check the disk of that node; to replace its replicas, " + replaceNodeText(output.Decimal(r.GetNode()))})
			}
		}
	}
	return found
}

// checkOverlaps finds shards that serve the same keys. Splits never lead to that. It happens if a shard
// was recovered from a store that lacked a split, and the split's child still has a majority. Most often
// the child is removed within seconds. It stays if the directory knows the split.
func checkOverlaps(s *clusterState) (found []finding) {
	before := overlappingShards(s.before.shards)
	for _, pair := range overlappingShards(s.now.shards) {
		if !slices.ContainsFunc(before, func(o [2]*kiloraftpb.ShardInfo) bool {
			return o[0].GetDescriptor_().GetId() == pair[0].GetDescriptor_().GetId() && o[1].GetDescriptor_().GetId() == pair[1].GetDescriptor_().GetId()
		}) {
			continue // one of them is about to apply a split
		}
		recovered, given := pair[0], pair[1]
		if recovered.GetDescriptor_().GetEpoch().GetConfVersion() < given.GetDescriptor_().GetEpoch().GetConfVersion() {
			recovered, given = given, recovered
		}
		var returned []string
		for _, r := range given.GetDescriptor_().GetReplicas() {
			if r.GetNode() != recovered.GetLeaderNode() {
				returned = append(returned, output.Decimal(r.GetNode()))
			}
		}
		ids := []uint64{recovered.GetDescriptor_().GetId(), given.GetDescriptor_().GetId()}
		found = append(found, finding{Severity: severityCritical, About: shardNames(ids),
			What: fmt.Sprintf("both serve keys from %s on, and a read may return the data of either: shard %d was recovered from a store that lacked a split, and nodes that had been given up came back",
				shard.FormatKey(pair[1].GetDescriptor_().GetStart()), ids[0]),
			Todo: fmt.Sprintf("stop writing these keys, stop nodes %s, and keep their stores: shard %d in them has the newer data", strings.Join(returned, ", "), ids[1])})
	}
	return found
}

// overlappingShards returns pairs of shards that have a leader and cover the same keys.
func overlappingShards(shards []*kiloraftpb.ShardInfo) (pairs [][2]*kiloraftpb.ShardInfo) {
	served := slices.DeleteFunc(slices.Clone(shards), func(sh *kiloraftpb.ShardInfo) bool { return sh.GetLeaderNode() == 0 })
	slices.SortFunc(served, func(a, b *kiloraftpb.ShardInfo) int {
		return cmp.Or(bytes.Compare(a.GetDescriptor_().GetStart(), b.GetDescriptor_().GetStart()), cmp.Compare(a.GetDescriptor_().GetId(), b.GetDescriptor_().GetId()))
	})
	var widest *kiloraftpb.ShardInfo // of those before, the one that ends last
	for _, sh := range served {
		if widest != nil && bytes.Compare(sh.GetDescriptor_().GetStart(), widest.GetDescriptor_().GetEnd()) < 0 {
			pairs = append(pairs, [2]*kiloraftpb.ShardInfo{widest, sh})
		}
		if widest == nil || bytes.Compare(sh.GetDescriptor_().GetEnd(), widest.GetDescriptor_().GetEnd()) > 0 {
			widest = sh
		}
	}
	return pairs
}

func checkLeaders(s *clusterState) (found []finding) {
	if s.allReplicated() {
		return nil
	}
	listed := uint64(0)
	for _, g := range s.groupShards(func(sh *kiloraftpb.ShardInfo, _ string) bool { return sh.GetLeaderNode() == 0 }) {
		listed += uint64(len(g.ids))
		found = append(found, finding{Severity: severityCritical, About: shardNames(g.ids), What: noLeaderText, Doing: g.explanation,
			Todo: s.startNodesText() + "; if addresses have changed, start all nodes with --join; if disks are destroyed, see `kiloraft debug recover --help`"})
	}
	if s.now.status.GetLeaderless() > listed { // no replica of the meta shard was seen
		found = append(found, finding{Severity: severityCritical, About: "meta shard", What: noLeaderText, Todo: s.startNodesText()})
	}
	for i := range found {
		found[i].Doing = cmp.Or(found[i].Doing, "a leader is elected as soon as a majority of the replicas is up")
	}
	return found
}

const noLeaderText = "no leader: keys can be neither read nor written"

// metaShardServes reports whether the meta shard has a leader. Without one, nothing is known of
// settings, operations and placement, and each of them would be a finding of its own.
func (s *clusterState) metaShardServes() bool {
	return slices.ContainsFunc(s.now.shards, func(sh *kiloraftpb.ShardInfo) bool {
		return sh.GetDescriptor_().GetId() == uint64(shard.MetaID) && sh.GetLeaderNode() != 0
	})
}

// startNodesText returns the advice to start the nodes that do not answer.
func (s *clusterState) startNodesText() string {
	var silent []string
	for _, n := range s.now.status.GetNodeInfos() {
		if !n.GetLive() {
			silent = append(silent, output.Decimal(n.GetId()))
		}
	}
	switch len(silent) {
	case 0:
		return "if this lasts, read the logs of the nodes that have its replicas (`kiloraft shard list`)"
	case 1:
		return "start node " + silent[0]
	}
	return "start as many of these nodes as you can: " + strings.Join(silent, ", ")
}

// checkOldParts finds shards with keys that are blocked by transactions without an outcome. Those that wait for
// the same deciding shard share a finding, which names the oldest transaction.
func checkOldParts(s *clusterState) (found []finding) {
	type group struct {
		ids     []uint64
		oldest  *kiloraftpb.OldParts
		blocked uint64
	}
	groups := map[uint64]*group{} // by deciding shard; 0: not known
	for _, sh := range s.now.shards {
		old := leaderReplica(sh).GetOldParts()
		if old == nil {
			continue
		}
		decider := s.shardOf(old.GetOldest().GetAnchor()).GetDescriptor_().GetId()
		if groups[decider] == nil {
			groups[decider] = &group{oldest: old}
		}
		g := groups[decider]
		g.ids, g.blocked = append(g.ids, sh.GetDescriptor_().GetId()), g.blocked+old.GetBlocked()
		if old.GetOldest().GetAgeSeconds() > g.oldest.GetOldest().GetAgeSeconds() {
			g.oldest = old
		}
	}
	for _, id := range slices.Sorted(maps.Keys(groups)) {
		g := groups[id]
		part := g.oldest.GetOldest()
		anchor := shard.AbbreviateKey(part.GetAnchor())
		decider, todo := shardName(id), fmt.Sprintf("restore a majority of shard %d: %s", id, s.startNodesText())
		if id == 0 {
			decider, todo = "the shard of key "+anchor, "restore a majority of that shard: "+s.startNodesText()
		} else if leader := s.shardOf(part.GetAnchor()).GetLeaderNode(); leader != 0 {
			todo = fmt.Sprintf("if this lasts, read the log of node %d, which leads shard %d", leader, id)
		}
		found = append(found, finding{Severity: severityCritical, About: shardNames(g.ids), SinceSeconds: uint64(part.GetAgeSeconds()),
			What:  fmt.Sprintf("a transaction without an outcome blocks %s%s", blockedKeysText(g.oldest), waitingText(g.blocked)),
			Doing: fmt.Sprintf("%s decides it (attempt %s, key %s), and is asked for the outcome again and again", decider, part.GetAttempt(), anchor),
			Todo:  todo})
	}
	return found
}

// blockedKeysText names the first keys that a part blocks: "a, b to d and 7 more".
func blockedKeysText(old *kiloraftpb.OldParts) string {
	text := strings.Join(output.ConvertAll(old.GetKeys(), func(k *kiloraftpb.BlockedKeys) string {
		if len(k.GetEnd()) == 0 {
			return shard.AbbreviateKey(k.GetStart())
		}
		return fmt.Sprintf("%s to %s", BoundText(shard.FormatKey(k.GetStart())), BoundText(shard.FormatKey(k.GetEnd())))
	}), ", ")
	if more := old.GetMoreKeys(); more > 0 {
		text += fmt.Sprintf(" and %s more", output.Commas(more))
	}
	return text
}

func waitingText(operations uint64) string {
	switch operations {
	case 0:
		return ""
	case 1:
		return "; 1 read or write waits now"
	}
	return fmt.Sprintf("; %s reads and writes wait now", output.Commas(operations))
}

// shardOf returns the shard of a full key, or nil if none is known.
func (s *clusterState) shardOf(key []byte) *kiloraftpb.ShardInfo {
	for _, sh := range s.now.shards {
		if d := sh.GetDescriptor_(); (shard.Span{Start: d.GetStart(), End: d.GetEnd()}).Contains(key) {
			return sh
		}
	}
	return nil
}

func checkVoters(s *clusterState) (found []finding) {
	if s.allReplicated() {
		return nil
	}
	for _, g := range s.groupShards(func(sh *kiloraftpb.ShardInfo, explanation string) bool {
		return sh.GetLeaderNode() != 0 && explanation != "" && countVoters(sh) < placement.ReplicationFactor
	}) {
		found = append(found, finding{Severity: severityWarning, About: shardNames(g.ids), What: fmt.Sprintf("fewer than %d voters", placement.ReplicationFactor), Doing: g.explanation, Todo: s.todoIfPaused()})
	}
	if lagging := s.now.status.GetUnderReplicated(); len(found) == 0 && lagging > s.now.status.GetLeaderless() {
		found = append(found, finding{Severity: severityWarning, About: "cluster",
			What:  fmt.Sprintf("%s of %s shards have voters that are not caught up", output.Commas(lagging-s.now.status.GetLeaderless()), output.Commas(s.now.status.GetShards())),
			Doing: "their leaders send them what is missing", Todo: s.todoIfPaused()})
	}
	return found
}

func checkNodesAnswer(s *clusterState) (found []finding) {
	for _, n := range s.now.status.GetNodeInfos() {
		if n.GetLive() {
			continue
		}
		f := finding{Severity: severityWarning, About: nodeName(n.GetId()), What: "not answering at " + n.GetAddress(), SinceSeconds: n.GetSilentSeconds(),
			Doing: n.GetOutlook(),
			Todo:  "start it again with its store"}
		switch {
		case !s.metaShardServes():
			f.Doing = "nothing, because the meta shard has no leader"
		case s.paused():
			f.Doing, f.Todo = "nothing, because placement is paused", "start it again with its store, or `kiloraft placement resume`"
		case n.GetDead():
			f.Todo = fmt.Sprintf("start it again with its store; if it is lost for good, `kiloraft node decommission %d`", n.GetId())
		}
		s.explainRefusedStore(n, &f)
		found = append(found, f)
	}
	return found
}

// checkSlowNodes finds nodes that most other nodes find slow.
func checkSlowNodes(s *clusterState) []finding {
	return s.checkLiveNodes(func(n *kiloraftpb.NodeInfo) *finding {
		if n.GetSlowSeconds() == 0 {
			return nil
		}
		f := &finding{Severity: severityWarning, What: fmt.Sprintf("slow: other nodes often wait more than %s for its answers, or its disk is far slower than theirs", output.DurationText(placement.SlowDelay)), SinceSeconds: n.GetSlowSeconds(),
			Doing: "its leaders have moved to faster nodes: it has none left, and gets some again when it has been well for a minute",
			Todo:  "look at its machine and its network: a stopped process, swapping, a busy processor or disk, lost packets"}
		if n.GetLeaders() > 0 {
			f.Doing = fmt.Sprintf("it still leads %s, which move to faster nodes that have a voter", output.Plural(n.GetLeaders(), "shard"))
		}
		if s.paused() {
			f.Doing, f.Todo = "nothing, because placement is paused", "`kiloraft placement resume`; "+f.Todo
		}
		return f
	})
}

// checkSetAside finds nodes whose replicas were removed by a recovery. They may have had what the
// cluster lacks since.
func checkSetAside(s *clusterState) []finding {
	return s.checkLiveNodes(func(n *kiloraftpb.NodeInfo) *finding {
		if n.GetGauges()["set_aside_copies"] == 0 {
			return nil
		}
		return &finding{Severity: severityWarning, What: fmt.Sprintf("a recovery removed replicas of it, which may have had newer data; the folder set-aside of its store keeps them (up to %s)",
			output.BytesText(uint64(n.GetGauges()["set_aside_bytes"]))),
			Todo: "on its machine, `kiloraft debug restore --store STORE/set-aside/1 --dry-run` lists what is newer there; then delete the folder"}
	})
}

func checkCertificates(s *clusterState) []finding {
	const warningTime, criticalTime = 30 * 24 * time.Hour, 3 * 24 * time.Hour
	return s.checkLiveNodes(func(n *kiloraftpb.NodeInfo) *finding {
		expiry, ok := n.GetGauges()["certificate_expiry_seconds"]
		left := time.Duration(expiry-float64(s.nowUnix)) * time.Second
		if !ok || left >= warningTime {
			return nil
		}
		f := &finding{Severity: severityWarning, What: "its certificate expires in " + output.ElapsedText(left.Seconds()),
			Todo: "create a new one in the same folder (`kiloraft cert create-node`); the node reads it without a restart"}
		switch {
		case left <= 0:
			f.Severity, f.What = severityCritical, "its certificate has expired"
		case left < criticalTime:
			f.Severity = severityCritical
		}
		return f
	})
}

// checkDiskLatency judges the syncs of the write-ahead log between the two samples.
func checkDiskLatency(s *clusterState) []finding {
	const minSyncs = 5 // fewer have no meaningful average
	return s.checkLiveNodes(func(n *kiloraftpb.NodeInfo) *finding {
		before := s.before.node(n.GetId()).GetCounters()
		syncs := n.GetCounters()["wal_syncs_total"] - before["wal_syncs_total"]
		seconds := n.GetCounters()["wal_sync_seconds_total"] - before["wal_sync_seconds_total"]
		if syncs < minSyncs || seconds/syncs < placement.SlowSync.Seconds() {
			return nil
		}
		return &finding{Severity: severityWarning, What: fmt.Sprintf("a sync of its WAL takes %.0f ms, and every write on it waits for one", 1000*seconds/syncs),
			Todo: "find out what else uses the disk, or give the store a faster one"}
	})
}

func checkCompaction(s *clusterState) []finding {
	const maxSublevels = 20
	return s.checkLiveNodes(func(n *kiloraftpb.NodeInfo) *finding {
		sublevels := n.GetGauges()["l0_sublevels"]
		if sublevels < maxSublevels {
			return nil
		}
		return &finding{Severity: severityWarning, What: fmt.Sprintf("L0 of its store has %.0f sublevels, which slows reads down: compaction is behind", sublevels),
			Doing: "the store compacts as fast as disk and CPU allow", Todo: "write less for a while, or add nodes"}
	})
}

// checkJointConfigurations finds shards that were in the same joint configuration in both samples,
// and cannot leave it soon because a node does not answer. A shard that copies data, or that was
// joint for a moment, needs nobody.
func checkJointConfigurations(s *clusterState) (found []finding) {
	for _, sh := range s.now.shards {
		d := sh.GetDescriptor_()
		if !isJoint(d) || !slices.ContainsFunc(d.GetReplicas(), func(r *kiloraftpb.Replica) bool { return !s.now.node(r.GetNode()).GetLive() }) || !slices.ContainsFunc(s.before.shards, func(before *kiloraftpb.ShardInfo) bool {
			b := before.GetDescriptor_()
			return b.GetId() == d.GetId() && b.GetEpoch().GetConfVersion() == d.GetEpoch().GetConfVersion()
		}) {
			continue
		}
		found = append(found, finding{Severity: severityWarning, About: shardName(d.GetId()),
			What:  "in a joint configuration, so that it needs majorities of two sets of voters, and not all of them answer",
			Doing: cmp.Or(s.explanation(d.GetId()), "its leader leaves the configuration when majorities of both sets answer"),
			Todo:  fmt.Sprintf("start the nodes of voters that do not answer (`kiloraft shard show %d`)", d.GetId())})
	}
	return found
}

// checkOperations finds operations that take long for the bytes that they copy, and those that
// have failed recently.
func checkOperations(s *clusterState) (found []finding) {
	const timeout, recent = 10 * time.Minute, time.Hour
	const minBytesPerSecond = 1 << 20
	for _, op := range s.operations {
		r := newOperationRecord(op)
		about := fmt.Sprintf("operation %d", r.ID)
		running, ended := s.nowUnix-min(s.nowUnix, r.BeganUnix), s.nowUnix-min(s.nowUnix, r.EndedUnix)
		switch {
		case r.State == operationRunning && r.BeganUnix > 0 && running > uint64(timeout.Seconds())+r.BytesTotal/minBytesPerSecond:
			found = append(found, finding{Severity: severityWarning, About: about, What: "takes long: " + r.description(), SinceSeconds: running, Doing: r.details(),
				Todo: fmt.Sprintf("`kiloraft ops cancel %d` cancels it", r.ID)})
		case r.State == operationFailed && ended < uint64(recent.Seconds()):
			found = append(found, finding{Severity: severityNote, About: about, What: "failed: " + r.description() + ": " + r.Reason, SinceSeconds: ended, event: true})
		}
	}
	return found
}

func checkPlacementWorks(s *clusterState) (found []finding) {
	if s.paused() {
		found = append(found, finding{Severity: severityWarning, About: "placement", What: "paused: " + pausedHelp,
			Doing: "operations that you start are carried out", Todo: "`kiloraft placement resume`"})
	}
	if !s.placementRuns && len(s.metaShardErrors) == 0 && s.metaShardServes() {
		found = append(found, finding{Severity: severityWarning, About: "placement", What: "not running: a new leader of the meta shard has not looked at the cluster yet",
			Todo: "if this lasts, read the log of the node that leads the meta shard (`kiloraft shard show 1`)"})
	}
	return found
}

func checkMetaShardAnswers(s *clusterState) (found []finding) {
	if !s.metaShardServes() {
		return nil // checkLeaders has found that
	}
	for _, text := range s.metaShardErrors {
		found = append(found, finding{Severity: severityWarning, About: "cluster", What: "the meta shard did not answer: " + text})
	}
	return found
}

func checkSettings(s *clusterState) (found []finding) {
	for _, setting := range s.settings {
		if setting.GetProblem() != "" {
			found = append(found, finding{Severity: severityWarning, About: "setting " + setting.GetName(), What: "nodes cannot read it: " + setting.GetProblem(),
				Doing: "nodes keep its last value", Todo: fmt.Sprintf("`kiloraft settings set %s VALUE`", setting.GetName())})
		}
	}
	return found
}

// checkSnapshotQueue finds nodes with a long queue that did not get shorter between the samples.
func checkSnapshotQueue(s *clusterState) []finding {
	const maxQueued = 20
	return s.checkLiveNodes(func(n *kiloraftpb.NodeInfo) *finding {
		queued, before := n.GetGauges()["snapshots_queued"], s.before.node(n.GetId()).GetGauges()["snapshots_queued"]
		if queued < maxQueued || queued < before {
			return nil
		}
		return &finding{Severity: severityWarning, What: fmt.Sprintf("%.0f snapshots wait to be sent, and the queue does not get shorter", queued),
			Doing: "large snapshots are sent two at a time, at " + cmp.Or(s.setting("snapshot.rate"), "a limited rate") + " per second",
			Todo:  "if the network allows it, increase the setting snapshot.rate"}
	})
}

// checkRestarts finds nodes that have started much more often than the others, and recently.
func checkRestarts(s *clusterState) []finding {
	const manyMore, recent = 5, time.Hour
	fewest := uint64(1<<64 - 1)
	for _, n := range s.now.status.GetNodeInfos() {
		if n.GetLive() {
			fewest = min(fewest, n.GetIncarnation())
		}
	}
	return s.checkLiveNodes(func(n *kiloraftpb.NodeInfo) *finding {
		if n.GetIncarnation() < fewest+manyMore || n.GetUptimeSeconds() >= recent.Seconds() {
			return nil
		}
		return &finding{Severity: severityWarning, What: fmt.Sprintf("may be crashing: another node started %d times, and this one started %d times", fewest, n.GetIncarnation()),
			SinceSeconds: uint64(n.GetUptimeSeconds()), event: true, Todo: "read the messages that it logged before its last start"}
	})
}

func checkVersions(s *clusterState) []finding {
	nodes := map[string][]string{} // by version
	for _, n := range s.now.status.GetNodeInfos() {
		if n.GetLive() {
			nodes[n.GetVersion()] = append(nodes[n.GetVersion()], output.Decimal(n.GetId()))
		}
	}
	if len(nodes) < 2 || newUpgradeState(s.now.status.GetNodeInfos()).phase == phaseMixed { // checkUpgrade says more
		return nil
	}
	var texts []string
	for version, ids := range nodes {
		texts = append(texts, fmt.Sprintf("%s on %s", cmp.Or(version, "unknown"), strings.Join(ids, ", ")))
	}
	slices.Sort(texts)
	return []finding{{Severity: severityWarning, About: "cluster", What: "nodes run different versions: " + strings.Join(texts, "; "), Todo: "restart the nodes with the same binary, one at a time; `kiloraft upgrade status` lists them"}}
}

func checkNodesLeaving(s *clusterState) (found []finding) {
	for _, n := range s.now.status.GetNodeInfos() {
		switch n.GetState() {
		case shard.Draining.String():
			what := "drained: it leads no shard"
			if !n.GetLive() {
				what = "draining, and not answering"
			} else if n.GetLeaders() > 0 {
				what = fmt.Sprintf("draining: it still leads %s", output.Plural(n.GetLeaders(), "shard"))
			}
			found = append(found, finding{Severity: severityNote, About: nodeName(n.GetId()), What: what,
				Todo: fmt.Sprintf("to let it lead again, restart it or run `kiloraft node drain %d --undo`", n.GetId())})
		case shard.Decommissioning.String():
			found = append(found, finding{Severity: severityNote, About: nodeName(n.GetId()), What: "being decommissioned",
				Doing: fmt.Sprintf("its replicas move to other nodes; %s are left", output.Commas(n.GetShards())), Todo: "`kiloraft ops list` shows the progress"})
		}
	}
	return found
}

// checkEvenVoters finds shards with an even number of voters, which survive as many failures
// as with one voter less.
func checkEvenVoters(s *clusterState) []finding {
	var ids []uint64
	for _, sh := range s.now.shards {
		if n := countVoters(sh); n > placement.ReplicationFactor && n%2 == 0 && !isJoint(sh.GetDescriptor_()) {
			ids = append(ids, sh.GetDescriptor_().GetId())
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return []finding{{Severity: severityNote, About: shardNames(ids), What: "an even number of voters: one less would survive as many failures",
		Todo: "`kiloraft shard add-replica` or `kiloraft shard remove-replica`"}}
}

// checkRefusedSplits finds shards that are too large or too busy, and that cannot be split.
func checkRefusedSplits(s *clusterState) (found []finding) {
	for _, sh := range s.now.shards {
		if leader := leaderReplica(sh); leader.GetSplitRefusal() != "" {
			found = append(found, finding{Severity: severityNote, About: shardName(sh.GetDescriptor_().GetId()),
				What: fmt.Sprintf("should be split due to %s, but is not: %s", cmp.Or(leader.GetSplitReason(), "size or load"), leader.GetSplitRefusal()),
				Todo: "`kiloraft top` shows its load and its hot keys"})
		}
	}
	return found
}

// checkBusyShards finds shards whose load is limited by processors, and that placement leaves whole because a
// split would not help. Otherwise a suggestion is followed within a second or two.
func checkBusyShards(s *clusterState) []finding {
	suggested := func(shards []*kiloraftpb.ShardInfo) (ids []uint64) {
		for _, sh := range shards {
			if leader := leaderReplica(sh); leader.GetSplitReason() == placement.SplitByLoad && len(leader.GetSplitKey()) > 0 {
				ids = append(ids, sh.GetDescriptor_().GetId())
			}
		}
		return ids
	}
	before := suggested(s.before.shards)
	ids := slices.DeleteFunc(suggested(s.now.shards), func(id uint64) bool { return !slices.Contains(before, id) })
	if len(ids) == 0 {
		return nil
	}
	return []finding{{Severity: severityNote, About: shardNames(ids), What: "served as fast as the processors of the leader's node allow, and a split would not help now",
		Todo: fmt.Sprintf("`kiloraft placement explain --shard %d` says why; more nodes with processors of their own may help", ids[0])}}
}

// checkBalance compares the serving nodes with the most and the fewest replicas, and likewise
// leaders.
func checkBalance(s *clusterState) (found []finding) {
	const minDifference = 8
	for _, kind := range []struct {
		name  string
		count func(*kiloraftpb.NodeInfo) uint64
	}{{"replicas", (*kiloraftpb.NodeInfo).GetShards}, {"leaders", (*kiloraftpb.NodeInfo).GetLeaders}} {
		var least, most *kiloraftpb.NodeInfo
		for _, n := range s.now.status.GetNodeInfos() {
			if !n.GetLive() || n.GetState() != shard.Serving.String() || kind.name == "leaders" && n.GetSlowSeconds() > 0 {
				continue
			}
			if least == nil || kind.count(n) < kind.count(least) {
				least = n
			}
			if most == nil || kind.count(n) > kind.count(most) {
				most = n
			}
		}
		if least == nil || kind.count(most) < kind.count(least)+minDifference || kind.count(most) < 2*kind.count(least) {
			continue
		}
		f := finding{Severity: severityNote, About: "cluster",
			What:  fmt.Sprintf("node %d has %s %s, and node %d has %s", most.GetId(), output.Commas(kind.count(most)), kind.name, least.GetId(), output.Commas(kind.count(least))),
			Doing: "placement rebalances them, unless there are reasons not to; see `kiloraft placement explain`"}
		switch {
		case s.paused():
			f.Doing, f.Todo = "nothing, because placement is paused", "`kiloraft placement resume`"
		case kind.name == "replicas" && s.setting("placement.rebalance") == "false": // it does not apply to leaders
			f.Doing, f.Todo = "nothing, because the setting placement.rebalance is false", "`kiloraft settings set placement.rebalance true`"
		}
		found = append(found, f)
	}
	return found
}

func checkNodeCount(s *clusterState) []finding {
	f := finding{Severity: severityNote, About: "cluster"}
	switch s.now.status.GetNodes() + uint64(len(s.now.status.GetJoining())) {
	case 0, 1:
		f.What, f.Todo = "there is only one node: if it is lost, all data is lost", "start two more nodes with --join"
	case 2:
		f.What, f.Todo = "there are only two nodes: if one stops, shards that need both stop serving", "start one more node with --join"
	default:
		return nil
	}
	return []finding{f}
}

func checkEncryption(s *clusterState) []finding {
	if !s.plaintext {
		return nil
	}
	return []finding{{Severity: severityNote, About: "cluster", What: "speaks plaintext (--insecure): every user of this machine can do everything",
		Todo: "in production, start nodes with --certs-dir (`kiloraft cert --help`)"}}
}

// checkLiveNodes calls check for each node that answers, and returns the findings, which are
// about that node. check returns nil if there is nothing to report.
func (s *clusterState) checkLiveNodes(check func(*kiloraftpb.NodeInfo) *finding) (found []finding) {
	for _, n := range s.now.status.GetNodeInfos() {
		if !n.GetLive() {
			continue
		}
		if f := check(n); f != nil {
			f.About = nodeName(n.GetId())
			found = append(found, *f)
		}
	}
	return found
}

// node returns the report of a node, or nil if the sample does not contain one.
func (s *sample) node(id uint64) *kiloraftpb.NodeInfo {
	for _, n := range s.status.GetNodeInfos() {
		if n.GetId() == id {
			return n
		}
	}
	return nil
}

// allReplicated reports whether every shard has a leader and enough caught-up voters.
func (s *clusterState) allReplicated() bool {
	return s.now.status.GetLeaderless() == 0 && s.now.status.GetUnderReplicated() == 0
}

// shardGroup is shards with the same explanation by placement. They share a finding.
type shardGroup struct {
	explanation string
	ids         []uint64
}

// groupShards returns the shards for which include reports true, by explanation.
func (s *clusterState) groupShards(include func(sh *kiloraftpb.ShardInfo, explanation string) bool) []shardGroup {
	var groups []shardGroup
	for _, sh := range s.now.shards {
		id := sh.GetDescriptor_().GetId()
		explanation := s.explanation(id)
		if !include(sh, explanation) {
			continue
		}
		i := slices.IndexFunc(groups, func(g shardGroup) bool { return g.explanation == explanation })
		if i < 0 {
			i = len(groups)
			groups = append(groups, shardGroup{explanation: explanation})
		}
		groups[i].ids = append(groups[i].ids, id)
	}
	return groups
}

// explanation returns placement's explanation of a shard, or "" if the shard needs nothing.
func (s *clusterState) explanation(id uint64) string { return s.explanations[id] }

// setting returns the value of a setting, or "" if it is unknown.
func (s *clusterState) setting(name string) string {
	for _, setting := range s.settings {
		if setting.GetName() == name {
			return setting.GetValue()
		}
	}
	return ""
}

func (s *clusterState) paused() bool { return s.setting("placement.paused") == "true" }

// todoIfPaused returns the advice to resume placement if it is paused, else "".
func (s *clusterState) todoIfPaused() string {
	if s.paused() {
		return "`kiloraft placement resume`: placement is paused and adds no voters"
	}
	return ""
}

func countVoters(s *kiloraftpb.ShardInfo) (n int) {
	for _, r := range s.GetDescriptor_().GetReplicas() {
		if role := shard.Role(r.GetRole()); role == shard.Voter || role == shard.Incoming {
			n++
		}
	}
	return n
}

// isJoint reports whether a shard is in a joint configuration.
func isJoint(d *kiloraftpb.Descriptor) bool {
	return slices.ContainsFunc(d.GetReplicas(), func(r *kiloraftpb.Replica) bool {
		return shard.Role(r.GetRole()) == shard.Incoming || shard.Role(r.GetRole()) == shard.Outgoing
	})
}

func nodeName(id uint64) string  { return fmt.Sprintf("node %d", id) }
func shardName(id uint64) string { return fmt.Sprintf("shard %d", id) }

// shardNames lists up to five shards: "shard 3", "shards 3, 4", "shards 3, 4, 5, 6, 7 and 93 more".
func shardNames(ids []uint64) string {
	const maxListed = 5
	if len(ids) == 1 {
		return shardName(ids[0])
	}
	text := "shards " + strings.Join(output.ConvertAll(ids[:min(len(ids), maxListed)], output.Decimal), ", ")
	if more := len(ids) - maxListed; more > 0 {
		text += fmt.Sprintf(" and %s more", output.Commas(uint64(more)))
	}
	return text
}
