package admin

import (
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/storage"
)

// diskProblems describes disks that hang, are low on space or are full. unhealthy reports whether one
// hangs, or is full, so that writes are refused.
func diskProblems(nodes []*pb.NodeInfo) (problems []string, unhealthy bool) {
	for _, n := range nodes {
		if stall := n.GetGauges()["disk_stall_seconds"]; n.Live && stall > 0 {
			unhealthy = true
			problems = append(problems, fmt.Sprintf("the disk of node %d has been hanging for %s: the node gives up its leaders, and ends after %v; check the disk",
				n.Id, seconds(stall), storage.DiskStallMax))
		}
		pressure := n.GetGauges()["disk_pressure"]
		if !n.Live || pressure <= 0 {
			continue
		}
		effect := "old versions are kept for a shorter time"
		if pressure >= 100 {
			unhealthy, effect = true, "its shards refuse values until it has more; reads and deletes work"
		}
		problems = append(problems, fmt.Sprintf("node %d has only %s: %s; `kiloraft doctor` shows what takes the space",
			n.Id, placement.FreeSpaceText(n.CapacityBytes, n.AvailableBytes), effect))
	}
	return problems, unhealthy
}
