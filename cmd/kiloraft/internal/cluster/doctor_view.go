package cluster

import (
	"fmt"
	"slices"
)

// These checks find nodes that the cluster's answers leave out.

// checkMinorityView warns that the other findings may be wrong. A node that is cut off sees the same as one whose
// cluster is down, and a load balancer may have chosen it.
func checkMinorityView(s *clusterState) []finding {
	status := s.now.status
	if s.metaShardServes() || 2*status.GetNodesLive() > status.GetNodes() {
		return nil
	}
	return []finding{{Severity: severityNote, About: "cluster", What: fmt.Sprintf("all of this is the view of a node that reaches %d of %d nodes", status.GetNodesLive(), status.GetNodes()),
		Todo: "if the others are running, this node is cut off, and they may serve: ask one of them with --endpoints"}}
}

// checkNodesJoining finds nodes of the --join list that were outside the cluster in both samples.
func checkNodesJoining(s *clusterState) (found []finding) {
	for _, address := range s.now.status.GetJoining() {
		if slices.Contains(s.before.status.GetJoining(), address) {
			found = append(found, finding{Severity: severityWarning, About: "cluster", What: "the node at " + address + " is on the --join list, and has not joined",
				Todo: "check that it runs; its log says what it waits for"})
		}
	}
	return found
}
