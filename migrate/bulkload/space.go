package bulkload

import (
	"context"
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
)

// SpaceWarning returns a warning if the nodes' disks have less room than all replicas of some bytes of keys and values, or else "".
// That is no reason to refuse a load, because stores compress.
func (t Target) SpaceWarning(ctx context.Context, bytes int64) (string, error) {
	s, err := Call(ctx, t, t.Cluster.Status, &pb.StatusRequest{})
	return spaceWarning(s.GetNodeInfos(), s.GetReplicas(), uint64(bytes)), err
}

func spaceWarning(nodes []*pb.NodeInfo, replicas, bytes uint64) string {
	var live, room uint64
	for _, n := range nodes {
		if n.Live && n.CapacityBytes == 0 { // unknown
			return ""
		}
		if n.Live {
			live, room = live+1, room+min(n.AvailableBytes, bytes) // a node has at most one replica of a key
		}
	}
	need := bytes * min(live, replicas)
	if room >= need {
		return ""
	}
	return fmt.Sprintf("warning: the disks may fill up: all replicas have %s before compression, and the nodes have room for %s of that", words.Size(need), words.Size(room))
}
