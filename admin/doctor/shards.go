package doctor

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

func checkReplicasDiffer(s *clusterState) (found []Finding) {
	for _, sh := range s.now.GetShardInfos() {
		for _, r := range sh.GetReplicas() {
			if what, todo := describe.Difference(sh, r); what != "" {
				found = append(found, Finding{Severity: Critical, About: shardName(shardID(sh)), What: what, Todo: todo})
			}
		}
	}
	return found
}

func checkReplicasStopped(s *clusterState) (found []Finding) {
	for _, sh := range s.now.GetShardInfos() {
		for _, r := range sh.GetReplicas() {
			if r.GetStopped() != "" {
				found = append(found, Finding{Severity: Critical, About: shardName(shardID(sh)),
					What: fmt.Sprintf("its replica on node %d has stopped: %s", r.GetNode(), r.GetStopped()),
					Todo: "check the disk of that node; to replace its replicas, " + s.replaceNodeText(r.GetNode())})
			}
		}
	}
	return found
}

// checkOverlaps finds shards that serve the same keys. Splits never lead to that. It happens if a shard
// was recovered from a store that lacked a split, and the split's child still has a majority. Most often
// the child is removed within seconds. It stays if the directory knows the split.
func checkOverlaps(s *clusterState) (found []Finding) {
	before := overlappingShards(s.before.GetShardInfos())
	for _, pair := range overlappingShards(s.now.GetShardInfos()) {
		if !slices.ContainsFunc(before, func(o [2]*pb.ShardInfo) bool {
			return shardID(o[0]) == shardID(pair[0]) && shardID(o[1]) == shardID(pair[1])
		}) {
			continue // one of them is about to apply a split
		}
		recovered, given := pair[0], pair[1]
		if recovered.GetDescriptor_().GetEpoch().GetConfVersion() < given.GetDescriptor_().GetEpoch().GetConfVersion() {
			recovered, given = given, recovered
		}
		var returned []uint64
		for _, r := range given.GetDescriptor_().GetReplicas() {
			if r.GetNode() != recovered.GetLeaderNode() {
				returned = append(returned, r.GetNode())
			}
		}
		ids := []uint64{shardID(recovered), shardID(given)}
		found = append(found, Finding{Severity: Critical, About: shardNames(ids),
			What: fmt.Sprintf("both are serving keys from %s onward, so a read may return data from either: shard %d was recovered from a store that lacked a split, and nodes that were declared lost have come back",
				shard.FormatKey(pair[1].GetDescriptor_().GetStart()), ids[0]),
			Todo: fmt.Sprintf("stop writing these keys, stop nodes %s, and keep their stores, because their replicas of shard %d have the newer data", words.List(returned), ids[1])})
	}
	return found
}

// overlappingShards returns pairs of shards that have a leader and cover the same keys.
func overlappingShards(shards []*pb.ShardInfo) (pairs [][2]*pb.ShardInfo) {
	served := slices.DeleteFunc(slices.Clone(shards), func(sh *pb.ShardInfo) bool { return sh.GetLeaderNode() == 0 })
	slices.SortFunc(served, func(a, b *pb.ShardInfo) int {
		return cmp.Or(bytes.Compare(a.GetDescriptor_().GetStart(), b.GetDescriptor_().GetStart()), cmp.Compare(shardID(a), shardID(b)))
	})
	var widest *pb.ShardInfo // of those before, the one that ends last
	for _, sh := range served {
		if widest != nil && bytes.Compare(sh.GetDescriptor_().GetStart(), widest.GetDescriptor_().GetEnd()) < 0 {
			pairs = append(pairs, [2]*pb.ShardInfo{widest, sh})
		}
		if widest == nil || bytes.Compare(sh.GetDescriptor_().GetEnd(), widest.GetDescriptor_().GetEnd()) > 0 {
			widest = sh
		}
	}
	return pairs
}

// checkRevisions finds leaders that have got no revisions in both samples. A shard without a leader may be the cause,
// which checkLeaders reports.
func checkRevisions(s *clusterState) []Finding {
	shards := s.now.GetShardsWithoutRevisions()
	if shards == 0 || s.before.GetShardsWithoutRevisions() == 0 || s.now.GetLeaderless() > 0 {
		return nil
	}
	return []Finding{{Severity: Critical, About: "cluster",
		What: "the leaders of " + words.Plural(shards, "shard") +
			" cannot get revisions from the meta shard, so they cannot serve requests",
		Todo: "check the network between the meta shard's leader and the nodes that `kiloraft status` names"}}
}

func checkLeaders(s *clusterState) (found []Finding) {
	if s.allReplicated() {
		return nil
	}
	listed, lacksQuorum := uint64(0), map[uint64]bool{}
	for _, sh := range s.now.GetShardInfos() {
		lacksQuorum[shardID(sh)] = sh.GetLeaderNode() == 0 && !s.hasQuorum(sh)
	}
	for _, g := range s.groupShards(func(sh *pb.ShardInfo, _ string) bool { return sh.GetLeaderNode() == 0 }) {
		listed += uint64(len(g.ids))
		todo := s.startNodesText()
		if slices.ContainsFunc(g.ids, func(id uint64) bool { return lacksQuorum[id] }) { // the others are electing
			todo += "; " + s.advice().recoverQuorum
		}
		found = append(found, Finding{Severity: Critical, About: shardNames(g.ids), What: s.unavailableText(g.ids),
			Doing: g.explanation, Todo: todo})
	}
	if s.now.GetLeaderless() > listed { // no replica of the meta shard was seen
		found = append(found, Finding{Severity: Critical, About: "meta shard", What: noLeaderText, Todo: s.startNodesText()})
	}
	for i := range found {
		found[i].Doing = cmp.Or(found[i].Doing, "a leader will be elected as soon as a quorum of replicas is reachable")
	}
	return found
}

// hasQuorum reports whether a quorum of a shard's voters is running. A joint configuration counts as without one.
func (s *clusterState) hasQuorum(sh *pb.ShardInfo) bool {
	running := 0
	for _, member := range sh.GetDescriptor_().GetReplicas() {
		runs := func(r *pb.ReplicaInfo) bool { return r.GetNode() == member.GetNode() && r.GetStopped() == "" }
		if shard.Role(member.GetRole()) == shard.Voter && findNode(s.now, member.GetNode()).GetLive() &&
			slices.ContainsFunc(sh.GetReplicas(), runs) {
			running++
		}
	}
	return !isJoint(sh.GetDescriptor_()) && 2*running > countVoters(sh)
}

const noLeaderText = "no leader: keys cannot be read or written"

// unavailableText is noLeaderText with the keys of some shards, which are in order of key.
func (s *clusterState) unavailableText(ids []uint64) string {
	const namedMax = 5
	var shards []*pb.ShardInfo
	for _, sh := range s.now.GetShardInfos() {
		if len(shards) < len(ids) && shardID(sh) == ids[len(shards)] {
			shards = append(shards, sh)
		}
	}
	spans := describe.LeaderlessSpans(shards)
	if len(spans) == 0 || slices.Contains(ids, uint64(shard.MetaID)) { // without it, no key is served
		return noLeaderText
	}
	bound := func(key []byte, none string) string {
		if len(key) <= 1 {
			return none
		}
		return shard.QuoteKey(key)
	}
	var texts []string
	for _, span := range spans[:min(len(spans), namedMax)] {
		texts = append(texts, "from "+bound(span.Start, "the first key")+" up to "+bound(span.End, "the end"))
	}
	if more := len(spans) - namedMax; more > 0 {
		texts = append(texts, "and in "+words.Plural(more, "more range"))
	}
	return noLeaderText + " " + strings.Join(texts, ", ")
}

// startNodesText returns the advice to start the nodes that do not answer.
func (s *clusterState) startNodesText() string {
	var silent []uint64
	for _, n := range s.now.GetNodeInfos() {
		if !n.GetLive() {
			silent = append(silent, n.GetId())
		}
	}
	switch len(silent) {
	case 0:
		return "if this persists, check the logs of the nodes that have its replicas (`kiloraft shard list`)"
	case 1:
		return "start " + nodeName(silent[0])
	}
	return "start as many of these nodes as you can: " + words.List(silent)
}

// checkOldParts finds shards with keys that are blocked by transactions without an outcome. Those that wait for
// the same deciding shard share a finding, which names the oldest transaction.
func checkOldParts(s *clusterState) (found []Finding) {
	type group struct {
		ids     []uint64
		oldest  *pb.OldParts
		blocked uint64
	}
	groups := map[uint64]*group{} // by deciding shard; 0: not known
	for _, sh := range s.now.GetShardInfos() {
		old := api.LeaderReplica(sh).GetOldParts()
		if old == nil {
			continue
		}
		decider := shardID(s.shardOf(old.GetOldest().GetAnchor()))
		if groups[decider] == nil {
			groups[decider] = &group{oldest: old}
		}
		g := groups[decider]
		g.ids, g.blocked = append(g.ids, shardID(sh)), g.blocked+old.GetBlocked()
		if old.GetOldest().GetAgeSeconds() > g.oldest.GetOldest().GetAgeSeconds() {
			g.oldest = old
		}
	}
	for _, id := range slices.Sorted(maps.Keys(groups)) {
		g := groups[id]
		part := g.oldest.GetOldest()
		anchor := shard.AbbreviateKey(part.GetAnchor())
		decider, todo := shardName(id), fmt.Sprintf("restore quorum for shard %d: %s", id, s.startNodesText())
		if id == 0 {
			decider, todo = "the shard of key "+anchor, "restore quorum for that shard: "+s.startNodesText()
		} else if leader := s.shardOf(part.GetAnchor()).GetLeaderNode(); leader != 0 {
			todo = fmt.Sprintf("if this persists, check the log of node %d, which leads shard %d", leader, id)
		}
		found = append(found, Finding{Severity: Critical, About: shardNames(g.ids), SinceSeconds: uint64(part.GetAgeSeconds()),
			What:  fmt.Sprintf("an unresolved transaction is blocking %s%s", blockedKeysText(g.oldest), waitingText(g.blocked)),
			Doing: fmt.Sprintf("%s decides its outcome (attempt %s, key %s), and is being polled for it", decider, part.GetAttempt(), anchor),
			Todo:  todo})
	}
	return found
}

// blockedKeysText names the first keys that a part blocks: "a, b to d and 7 more".
func blockedKeysText(old *pb.OldParts) string {
	var keys []string
	for _, k := range old.GetKeys() {
		if len(k.GetEnd()) == 0 {
			keys = append(keys, shard.AbbreviateKey(k.GetStart()))
		} else {
			keys = append(keys, describe.Bound(shard.FormatKey(k.GetStart()))+" to "+describe.Bound(shard.FormatKey(k.GetEnd())))
		}
	}
	return strings.Join(keys, ", ") + moreText(old.GetMoreKeys())
}

func waitingText(operations uint64) string {
	switch operations {
	case 0:
		return ""
	case 1:
		return "; 1 request is waiting"
	}
	return fmt.Sprintf("; %s requests are waiting", words.Count(operations))
}

// shardOf returns the shard of a full key, or nil if none is known.
func (s *clusterState) shardOf(key []byte) *pb.ShardInfo {
	for _, sh := range s.now.GetShardInfos() {
		if d := sh.GetDescriptor_(); (shard.Span{Start: d.GetStart(), End: d.GetEnd()}).Contains(key) {
			return sh
		}
	}
	return nil
}

func checkVoters(s *clusterState) (found []Finding) {
	if s.allReplicated() {
		return nil
	}
	for _, g := range s.groupShards(func(sh *pb.ShardInfo, explanation string) bool {
		return sh.GetLeaderNode() != 0 && explanation != "" && countVoters(sh) < s.replicas()
	}) {
		found = append(found, Finding{Severity: Warning, About: shardNames(g.ids), What: fmt.Sprintf("fewer than %d voters", s.replicas()), Doing: g.explanation, Todo: s.todoIfPaused()})
	}
	if lagging := s.now.GetUnderReplicated(); len(found) == 0 && lagging > s.now.GetLeaderless() {
		found = append(found, Finding{Severity: Warning, About: "cluster",
			What: fmt.Sprintf("%s of %s shards are under-replicated: they have too few caught-up voters", words.Count(lagging-s.now.GetLeaderless()), words.Count(s.now.GetShards())),
			Todo: s.todoIfPaused()})
	}
	return found
}

// replicas returns the number of voters that a shard should have.
func (s *clusterState) replicas() int {
	return max(int(s.now.GetReplicas()), meta.ReplicationFactor)
}

// todoIfPaused returns the advice to resume placement if it is paused, else "".
func (s *clusterState) todoIfPaused() string {
	if s.paused() {
		return "run `kiloraft placement resume`; no voters are added while placement is paused"
	}
	return ""
}

// checkJointConfigurations finds shards that were in the same joint configuration in both samples,
// and cannot leave it soon because a node does not answer. A shard that copies data, or that was
// joint for a moment, needs nobody.
func checkJointConfigurations(s *clusterState) (found []Finding) {
	silent := func(r *pb.Replica) bool { return !findNode(s.now, r.GetNode()).GetLive() }
	for _, sh := range s.now.GetShardInfos() {
		d := sh.GetDescriptor_()
		same := func(before *pb.ShardInfo) bool {
			return shardID(before) == d.GetId() && before.GetDescriptor_().GetEpoch().GetConfVersion() == d.GetEpoch().GetConfVersion()
		}
		if isJoint(d) && slices.ContainsFunc(d.GetReplicas(), silent) && slices.ContainsFunc(s.before.GetShardInfos(), same) {
			found = append(found, Finding{Severity: Warning, About: shardName(d.GetId()),
				What: "some voters are unreachable during a membership change (joint configuration), " +
					"which needs a quorum of both the old and the new voters",
				Doing: cmp.Or(s.explanations[d.GetId()], "the change completes once both quorums are reachable"),
				Todo:  fmt.Sprintf("start the unreachable nodes; see `kiloraft shard show %d`", d.GetId())})
		}
	}
	return found
}

// checkEvenVoters finds shards with an even number of voters, which survive as many failures
// as with one voter less.
func checkEvenVoters(s *clusterState) []Finding {
	var ids []uint64
	for _, sh := range s.now.GetShardInfos() {
		if n := countVoters(sh); n > s.replicas() && n%2 == 0 && !isJoint(sh.GetDescriptor_()) {
			ids = append(ids, shardID(sh))
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return []Finding{{Severity: Note, About: shardNames(ids), What: "an even number of voters: one fewer would tolerate just as many failures",
		Todo: "run `kiloraft shard add-replica …` or `kiloraft shard remove-replica …`"}}
}

// checkRefusedSplits finds shards that are too large or too busy, and that cannot be split.
func checkRefusedSplits(s *clusterState) (found []Finding) {
	for _, sh := range s.now.GetShardInfos() {
		if leader := api.LeaderReplica(sh); leader.GetSplitRefusal() != "" {
			found = append(found, Finding{Severity: Note, About: shardName(shardID(sh)),
				What: fmt.Sprintf("needs a split due to %s, but cannot be split: %s", cmp.Or(leader.GetSplitReason(), "size or load"), leader.GetSplitRefusal()),
				Todo: "run `kiloraft top` to see its load and hot keys"})
		}
	}
	return found
}

// checkBusyShards finds shards whose load is limited by processors, and that placement leaves whole because a
// split would not help. Otherwise a suggestion is followed within a second or two.
func checkBusyShards(s *clusterState) []Finding {
	suggested := func(shards []*pb.ShardInfo) (ids []uint64) {
		for _, sh := range shards {
			if leader := api.LeaderReplica(sh); leader.GetSplitReason() == placement.SplitByLoad && len(leader.GetSplitKey()) > 0 {
				ids = append(ids, shardID(sh))
			}
		}
		return ids
	}
	before := suggested(s.before.GetShardInfos())
	ids := slices.DeleteFunc(suggested(s.now.GetShardInfos()), func(id uint64) bool { return !slices.Contains(before, id) })
	if len(ids) == 0 {
		return nil
	}
	return []Finding{{Severity: Note, About: shardNames(ids), What: "limited by the CPU of the leader's node; a split would not help at the moment",
		Todo: fmt.Sprintf("run `kiloraft placement explain --shard %d` to see why; adding nodes with dedicated CPUs may help", ids[0])}}
}

// allReplicated reports whether every shard has a leader and enough caught-up voters.
func (s *clusterState) allReplicated() bool {
	return s.now.GetLeaderless() == 0 && s.now.GetUnderReplicated() == 0
}

// shardGroup is shards with the same explanation by placement. They share a finding.
type shardGroup struct {
	explanation string
	ids         []uint64
}

// groupShards returns the shards for which include reports true, by explanation.
func (s *clusterState) groupShards(include func(sh *pb.ShardInfo, explanation string) bool) []shardGroup {
	var groups []shardGroup
	for _, sh := range s.now.GetShardInfos() {
		id := shardID(sh)
		explanation := s.explanations[id]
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

func countVoters(s *pb.ShardInfo) (n int) {
	for _, r := range s.GetDescriptor_().GetReplicas() {
		if role := shard.Role(r.GetRole()); role == shard.Voter || role == shard.Incoming {
			n++
		}
	}
	return n
}

// isJoint reports whether a shard is in a joint configuration.
func isJoint(d *pb.Descriptor) bool {
	return slices.ContainsFunc(d.GetReplicas(), func(r *pb.Replica) bool {
		return shard.Role(r.GetRole()) == shard.Incoming || shard.Role(r.GetRole()) == shard.Outgoing
	})
}

func shardID(sh *pb.ShardInfo) uint64 { return sh.GetDescriptor_().GetId() }

// shardNames lists up to five shards: "shard 3", "shards 3, 4", "shards 3, 4, 5, 6, 7 and 93 more".
func shardNames(ids []uint64) string {
	listed := min(len(ids), 5)
	return words.IDs("shard", ids[:listed]) + moreText(uint64(len(ids)-listed))
}

// moreText ends a list that leaves n items out.
func moreText(n uint64) string {
	if n == 0 {
		return ""
	}
	return " and " + words.Count(n) + " more"
}
