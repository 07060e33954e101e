package ask

import (
	"errors"
	"maps"
	"slices"
	"sync"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// ErrOtherNode takes the place of an answer from another node than the one that was asked.
var ErrOtherNode = errors.New("another node has its address")

// All calls call for each node and its address, in order of ID. call does not block, and answers once, from any
// goroutine. each gets the answers as they arrive, one at a time. done follows the last one, and at once if there are
// no nodes.
func All[T any](cluster shard.ClusterID, nodes map[shard.NodeID]string,
	call func(id shard.NodeID, address string, answer func(T, error)), each func(shard.NodeID, T, error), done func()) {
	var mu sync.Mutex
	waiting := len(nodes)
	if waiting == 0 {
		done()
	}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		call(id, nodes[id], func(answer T, err error) {
			if err == nil && !isFrom(answer, cluster, id) {
				answer, err = *new(T), ErrOtherNode
			}
			mu.Lock()
			each(id, answer, err)
			waiting--
			last := waiting == 0
			mu.Unlock()
			if last {
				done()
			}
		})
	}
}

func isFrom(answer any, cluster shard.ClusterID, id shard.NodeID) bool {
	switch a := answer.(type) {
	case *pb.NodeReportResponse:
		return a.GetNode().GetId() == uint64(id) && string(a.GetClusterId()) == string(cluster[:])
	case *pb.NodeHistoryResponse:
		return a.GetNodeId() == uint64(id) && string(a.GetClusterId()) == string(cluster[:])
	}
	return true // it names no sender
}
