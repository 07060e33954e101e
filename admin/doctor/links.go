package doctor

import (
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// checkLinks finds live nodes that do not reach each other. A link that both of its ends report is one finding.
func checkLinks(s *clusterState) (found []Finding) {
	for _, n := range s.now.GetNodeInfos() {
		for _, link := range n.GetBrokenLinks() {
			other := findNode(s.now, link.GetNode())
			back := brokenLink(other, n.GetId())
			// The first sample shows that the other node has not just started.
			lasts := link.GetRelay() != 0 || (findNode(s.before, link.GetNode()).GetLive() && back != nil)
			if n.GetLive() && other.GetLive() && lasts && (back == nil || reportedFirst(n, link, other, back)) {
				found = append(found, describeLink(n, other, link))
			}
		}
	}
	return found
}

// reportedFirst chooses one of two reports of a link: the one with a relay, or else that of the lower ID.
func reportedFirst(a *pb.NodeInfo, fromA *pb.BrokenLink, b *pb.NodeInfo, fromB *pb.BrokenLink) bool {
	if (fromA.GetRelay() == 0) != (fromB.GetRelay() == 0) {
		return fromA.GetRelay() != 0
	}
	return a.GetId() < b.GetId()
}

func brokenLink(source *pb.NodeInfo, target uint64) *pb.BrokenLink {
	for _, link := range source.GetBrokenLinks() {
		if link.GetNode() == target {
			return link
		}
	}
	return nil
}

func describeLink(source, target *pb.NodeInfo, link *pb.BrokenLink) Finding {
	f := Finding{Severity: Warning, About: nodeName(source.GetId()), SinceSeconds: link.GetSeconds(),
		What: fmt.Sprintf("its link to node %d is down or is losing many packets", target.GetId()),
		Doing: fmt.Sprintf("node %d is relaying their traffic until the link has been healthy for at least 10 s",
			link.GetRelay()),
		Todo: fmt.Sprintf("check routes and firewalls between %s and %s", source.GetAddress(), target.GetAddress())}
	if link.GetRelay() == 0 {
		f.Severity, f.Doing = Critical, "no other node is relaying their traffic, so requests that need both nodes fail"
	}
	return f
}

// checkRoundTrips has the bound of etcd's alert on slow communication.
func checkRoundTrips(_ *clusterState, n *pb.NodeInfo) *Finding {
	const longMillis = 150
	millis := 1000 * n.GetGauges()["nearest_round_trip_seconds"]
	if millis <= longMillis {
		return nil
	}
	return &Finding{Severity: Note,
		What: fmt.Sprintf("the round trip to its nearest peer takes %.0f ms, "+
			"which adds latency for its clients", millis),
		Todo: "check its network, unless distance explains the latency"}
}
