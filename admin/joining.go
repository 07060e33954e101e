package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/shard"
)

// A cluster has one node when it is founded, and the others of its --join list arrive a moment later. By its
// records it is complete and healthy in between, although everything that is written has one copy. So the
// status also asks the addresses of this node's --join who is there.

// joinAnswerTimeout is short, because an address that was given up for good delays every status by it.
const joinAnswerTimeout = 500 * time.Millisecond

// joinAnswer is what an address of --join has said.
type joinAnswer struct {
	address string
	join.Introduction
	err error
}

// askJoinList asks all other addresses of --join at once. The function waits for their answers.
func (s *Service) askJoinList() (wait func() []joinAnswer) {
	others := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(s.cfg.Join))), func(a string) bool { return a == s.cfg.Advertise })
	answers, done := make([]joinAnswer, len(others)), make(chan struct{}, len(others))
	for i, address := range others {
		s.cfg.Peers.Introduce(address, joinAnswerTimeout, func(said join.Introduction, err error) {
			answers[i] = joinAnswer{address, said, err}
			done <- struct{}{}
		})
	}
	return func() []joinAnswer {
		for range others {
			<-done
		}
		return answers
	}
}

// findJoining returns the addresses whose nodes are expected in the cluster, and do not serve in it yet.
// listsSelf: the node's --join has its own address, as a list does that all nodes share.
//
// A silent address may be that of a node that was removed long ago, or that is planned for later. It counts
// only in a young cluster.
func (v *clusterView) findJoining(answers []joinAnswer, listsSelf bool) (joining []string) {
	young := listsSelf && len(answers)+1 >= meta.ReplicationFactor && v.isYoung()
	for _, a := range answers {
		var expected bool
		switch {
		case a.err != nil:
			expected = young && v.reports[v.nodeAt(a.address)] == nil
		case a.Cluster.IsZero():
			expected = slices.ContainsFunc(a.Addresses, func(address string) bool {
				return address != a.address && (v.nodeAt(address) != 0 || slices.ContainsFunc(answers, func(b joinAnswer) bool { return b.address == address && b.Cluster == v.cluster }))
			})
		case a.Cluster == v.cluster:
			expected = !v.metaSilent && !v.isRecorded(a.Node) || young && v.reports[uint64(a.Node)] == nil
		}
		if expected {
			joining = append(joining, a.address)
		}
	}
	return joining
}

// isYoung reports whether the meta shard has never had all its voters: it lacks some, and neither a decommission
// nor a recovery has taken them.
func (v *clusterView) isYoung() bool {
	d := v.shardsByID()[uint64(shard.MetaID)].GetDescriptor_()
	return d != nil && !v.metaSilent && len(d.Replicas) < meta.ReplicationFactor && len(v.removed) == 0 &&
		d.GetEpoch().GetConfVersion() < shard.RecoveryJump
}

// nodeAt returns the ID of the node with an address, or 0.
func (v *clusterView) nodeAt(address string) uint64 {
	for id, n := range v.nodes {
		if n.GetAddress() == address {
			return id
		}
	}
	return 0
}

// isRecorded reports whether the meta shard has a record of a node, which may have been removed.
func (v *clusterView) isRecorded(id shard.NodeID) bool {
	_, ok := v.states[uint64(id)]
	return ok || slices.Contains(v.removed, id)
}

func joiningText(addresses []string) string {
	subject := "the node at %s is in the --join list but has"
	if len(addresses) > 1 {
		subject = "the nodes at %s are in the --join list but have"
	}
	return fmt.Sprintf(subject, strings.Join(addresses, ", ")) + " not joined yet; if this persists, check that each is running, and read its log to see what it is waiting for"
}
