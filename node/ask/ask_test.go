package ask

import (
	"errors"
	"maps"
	"slices"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

var cluster, otherCluster = shard.ClusterID{1}, shard.ClusterID{2}

// The simulation needs the order of the calls. Those who cannot wait for the last node need the answers before it.
func TestAllAsksInOrderAndPassesAnswersOnAtOnce(t *testing.T) {
	var asked, answered []shard.NodeID
	var pending []func(int, error)
	ends := 0
	call := func(id shard.NodeID, _ string, answer func(int, error)) {
		asked, pending = append(asked, id), append(pending, answer)
	}
	each := func(id shard.NodeID, _ int, _ error) { answered = append(answered, id) }
	All(cluster, map[shard.NodeID]string{3: "c", 1: "a", 2: "b"}, call, each, func() { ends++ })
	pending[2](0, nil)
	pending[0](0, shard.ErrUnavailable)
	if !slices.Equal(asked, []shard.NodeID{1, 2, 3}) || !slices.Equal(answered, []shard.NodeID{3, 1}) || ends != 0 {
		t.Fatalf("asked %v, answered %v, %d ends", asked, answered, ends)
	}
	pending[1](0, nil)
	All(cluster, nil, call, each, func() { ends++ })
	if ends != 2 {
		t.Errorf("two calls had %d ends", ends)
	}
}

func TestOnlyTheNodeThatWasAskedMayAnswer(t *testing.T) {
	checkSenders(t, func(c shard.ClusterID, id uint64) *pb.NodeReportResponse {
		return &pb.NodeReportResponse{ClusterId: c[:], Node: &pb.NodeInfo{Id: id}}
	})
	checkSenders(t, func(c shard.ClusterID, id uint64) *pb.NodeHistoryResponse {
		return &pb.NodeHistoryResponse{ClusterId: c[:], NodeId: id}
	})
}

func checkSenders[T any](t *testing.T, from func(shard.ClusterID, uint64) *T) {
	t.Helper()
	at := map[string]*T{"right": from(cluster, 1), "other node": from(cluster, 9), "other cluster": from(otherCluster, 3)}
	nodes := map[shard.NodeID]string{1: "right", 2: "other node", 3: "other cluster", 4: "silent"}
	got := map[shard.NodeID]error{}
	Wait(cluster, nodes, func(_ shard.NodeID, address string) (*T, error) {
		if at[address] == nil {
			return nil, shard.ErrUnavailable
		}
		return at[address], nil
	}, func(id shard.NodeID, answer *T, err error) {
		got[id] = err
		if (answer == nil) == (err == nil) {
			t.Errorf("node %d: %v with the error %v", id, answer, err)
		}
	})
	want := map[shard.NodeID]error{1: nil, 2: ErrOtherNode, 3: ErrOtherNode, 4: shard.ErrUnavailable}
	if !maps.EqualFunc(got, want, errors.Is) {
		t.Errorf("%T: %v, want %v", at, got, want)
	}
}
