package doctor

import (
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
)

// advice has the steps that depend on the command with which the nodes were started.
type advice struct {
	addNodes         string // continues "add a node:"
	recoverQuorum    string
	renewCertificate string
	compactSooner    string
	// These are formats for a node's ID. removeLost also gets its member ID.
	replaceStore, removeLost string
}

var startAdvice = advice{
	addNodes: "start it with an empty store and --join",
	recoverQuorum: "if addresses have changed, start all nodes with --join; " +
		"if disks are permanently lost, see `kiloraft debug recover --help`",
	renewCertificate: "create a new one in the same directory (`kiloraft cert create-node …`)",
	compactSooner:    "keep less history (`kiloraft settings set etcd.compaction 1h`)",
	// The node gets a new ID, and the old one keeps its replicas until it is decommissioned.
	replaceStore: "stop node %[1]d, empty its store, start it with --join, then run `kiloraft node decommission %[1]d`; " +
		"replace only one node at a time",
	removeLost: "run `kiloraft node decommission %[1]d`, which cannot be undone",
}

var memberAdvice = advice{
	addNodes: "run `etcdctl member add`, and start it with an empty data directory and the flags that this prints",
	recoverQuorum: "if addresses have changed, restart all members with an updated --initial-cluster, then run " +
		"`etcdctl member update`; if disks are permanently lost, stop all remaining members, and start the most " +
		"up-to-date one with --force-new-cluster (add --check for a preview)",
	renewCertificate: "replace that peer certificate and its key",
	compactSooner:    "set a short --auto-compaction-retention",
	replaceStore: "stop node %d, empty its --data-dir, and start it with --initial-cluster-state existing, " +
		"after which it rejoins with a new ID; replace only one member at a time",
	removeLost: "rebuild it by starting it with an empty --data-dir and --initial-cluster-state existing, " +
		"or run `etcdctl member remove %[2]x`",
}

// advice returns that for `kiloraft etcd` if any node has a gauge that only its members have.
func (s *clusterState) advice() *advice {
	if slices.ContainsFunc(s.now.GetNodeInfos(), func(n *pb.NodeInfo) bool {
		_, isMember := n.GetGauges()["member_founds_if_wiped"]
		return isMember
	}) {
		return &memberAdvice
	}
	return &startAdvice
}

// replaceNodeText returns the steps that replace all replicas of a node.
func (s *clusterState) replaceNodeText(id uint64) string {
	return fmt.Sprintf(s.advice().replaceStore, id)
}

// removeLostText returns the steps that remove a node which is permanently lost.
func (s *clusterState) removeLostText(id uint64) string {
	cluster, _ := api.ToClusterID(s.now.GetClusterId()) // every status has one
	var active clusterversion.Version
	for _, n := range s.now.GetNodeInfos() {
		active = max(active, api.ToClusterVersions(n.GetClusterVersions()).Active)
	}
	return fmt.Sprintf(s.advice().removeLost, id, clusterid.MemberID(cluster, active, shard.NodeID(id)))
}
