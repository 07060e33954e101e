package cluster

import (
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
)

// copyReportedFor is how long doctor reports a copy of a store after its refusal. A refused copy does not
// connect again, so nobody knows whether it still exists.
const copyReportedFor = time.Hour

// refusedStore returns the latest refusal of a process with a node's store by any other node, or nil.
func (s *clusterState) refusedStore(node uint64) (latest *kiloraftpb.RefusedStore) {
	for _, witness := range s.now.status.GetNodeInfos() {
		for _, r := range witness.GetRefusedStores() {
			if r.GetNode() == node && (latest == nil || r.GetAgeSeconds() < latest.GetAgeSeconds()) {
				latest = r
			}
		}
	}
	return latest
}

// checkCopiedStores finds live nodes of whose store a copy was started.
func checkCopiedStores(s *clusterState) (found []finding) {
	for _, n := range s.now.status.GetNodeInfos() {
		r := s.refusedStore(n.GetId())
		if r == nil || !n.GetLive() || r.GetAgeSeconds() > uint64(copyReportedFor.Seconds()) {
			continue
		}
		found = append(found, finding{Severity: severityWarning, About: nodeName(n.GetId()), SinceSeconds: r.GetAgeSeconds(), event: true,
			What:  fmt.Sprintf("its address is %s, and a process at %s was started on a copy of its store", n.GetAddress(), r.GetAddress()),
			Doing: "the copy was refused, and stays refused",
			Todo:  fmt.Sprintf("delete the copy at %s; to add a node there, start it with an empty store and --join", r.GetAddress())})
	}
	return found
}

// explainRefusedStore adds to the finding about a node that does not answer that a store of it was refused.
func (s *clusterState) explainRefusedStore(n *kiloraftpb.NodeInfo, f *finding) {
	if r := s.refusedStore(n.GetId()); r != nil {
		f.What += fmt.Sprintf("; a process at %s was refused, because its store is a copy or went back in time", r.GetAddress())
		f.Todo = "start the node with its newest store; if that is lost, " + replaceNodeText(output.Decimal(n.GetId()))
	}
}
