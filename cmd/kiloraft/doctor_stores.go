package main

import (
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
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

// isOfCopy reports whether the refused process was another one than the node's own.
func isOfCopy(r *kiloraftpb.RefusedStore, n *kiloraftpb.NodeInfo) bool {
	return r.GetAddress() != n.GetAddress() || r.GetReason() == transport.CopiedStore.String()
}

// checkCopiedStores finds nodes of whose store a copy was started.
func checkCopiedStores(s *clusterState) (found []finding) {
	for _, n := range s.now.status.GetNodeInfos() {
		r := s.refusedStore(n.GetId())
		if r == nil || !isOfCopy(r, n) || r.GetAgeSeconds() > uint64(copyReportedFor.Seconds()) {
			continue
		}
		found = append(found, finding{Severity: severityWarning, About: nodeName(n.GetId()), SinceSeconds: r.GetAgeSeconds(), event: true,
			What:  fmt.Sprintf("its address is %s, and a process at %s was started on a copy of its store", n.GetAddress(), r.GetAddress()),
			Doing: "the copy was refused, and stays refused",
			Todo:  fmt.Sprintf("delete the copy at %s; to add a node there, start it with an empty store and --join", r.GetAddress())})
	}
	return found
}

// explainRefusedStore adds to the finding about a node that does not answer that its store went back in time, if it did.
func (s *clusterState) explainRefusedStore(n *kiloraftpb.NodeInfo, f *finding) {
	if r := s.refusedStore(n.GetId()); r != nil && !isOfCopy(r, n) {
		f.What += "; its store went back in time, and was refused"
		f.Todo = replaceNodeText(decimal(n.GetId()))
	}
}
