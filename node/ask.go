package node

import (
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node/ask"
	"github.com/kiloraft/kiloraft/shard"
)

// reportTimeout bounds a node's report. A node that takes longer counts as silent.
const reportTimeout = 2 * time.Second

// askForReports is ask.All for the reports of nodes, which may include this one.
func (n *Node) askForReports(nodes map[shard.NodeID]string, query ReportQuery, timeout func(shard.NodeID) time.Duration,
	each func(shard.NodeID, *pb.NodeReportResponse, error), done func()) {
	call := func(id shard.NodeID, address string, answer func(*pb.NodeReportResponse, error)) {
		if id == n.cfg.Identity.Node {
			answer(n.Report(query), nil)
			return
		}
		n.cfg.Peers.Report(address, query, timeout(id), answer)
	}
	ask.All(n.cfg.Identity.Cluster, nodes, call, each, done)
}

// reportsOfOthers calls done with the reports of the other nodes that answer.
func (n *Node) reportsOfOthers(query ReportQuery, done func([]*pb.NodeReportResponse)) {
	var reports []*pb.NodeReportResponse
	n.askForReports(n.others(), query, within(reportTimeout), func(_ shard.NodeID, r *pb.NodeReportResponse, err error) {
		if err == nil {
			reports = append(reports, r)
		}
	}, func() { done(reports) })
}

// within gives all nodes the same time.
func within(timeout time.Duration) func(shard.NodeID) time.Duration {
	return func(shard.NodeID) time.Duration { return timeout }
}

// others returns the addresses of the other nodes.
func (n *Node) others() map[shard.NodeID]string {
	nodes := n.addresses.Addresses()
	delete(nodes, n.cfg.Identity.Node)
	return nodes
}

// pauseForNodes returns the least pause between two requests for reports that all nodes may make at once, as they do
// in an overload. Each node of a wide cluster then gets about twenty a second.
func (n *Node) pauseForNodes() time.Duration {
	const promptNodes, pausePerNode = 5, 50 * time.Millisecond
	return time.Duration(max(len(n.addresses.Nodes())-promptNodes, 0)) * pausePerNode
}
