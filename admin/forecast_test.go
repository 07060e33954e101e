package admin

import (
	"fmt"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// withSpansAndBytes gives the shards of v a span and a size, without which placement moves
// nothing, and returns v.
func withSpansAndBytes(v *clusterView, bytes uint64) *clusterView {
	for _, d := range v.directory {
		d.Start, d.End = []byte{shard.UserKeyspace}, []byte{shard.UserKeyspace + 1}
	}
	for _, r := range v.reports {
		for _, rep := range r.Replicas {
			rep.Bytes = bytes
		}
	}
	return v
}

// forecastText returns a forecast in one line.
func forecastText(f *pb.Forecast) string {
	var texts []string
	for _, c := range f.Changes {
		texts = append(texts, fmt.Sprintf("%s %d: %d to %d, %d B", c.Kind, c.Shard, c.SourceNode, c.TargetNode, c.Bytes))
	}
	return strings.Join(append(texts, f.Waits...), "; ")
}

func TestForecasts(t *testing.T) {
	healthy := func() *clusterView { return withSpansAndBytes(newView(4, nil, nil, 1, 2, 3), 700) }
	for _, c := range []struct {
		name string
		f    *pb.Forecast
		want string
	}{
		{"a move", healthy().forecastChange(&pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3, TargetNode: 4}), "move 2: 3 to 4, 700 B"},
		{"a move of the leader", healthy().forecastChange(&pb.ChangeReplicasRequest{Shard: 2, SourceNode: 1, TargetNode: 4}), "transfer-leader 2: 1 to 2, 0 B; move 2: 1 to 4, 700 B"},
		{"an added replica", healthy().forecastChange(&pb.ChangeReplicasRequest{Shard: 2, TargetNode: 4}), "add-replica 2: 0 to 4, 700 B"},
		{"a removed replica", withSpansAndBytes(newView(4, nil, nil, 1, 2, 3, 4), 9).forecastChange(&pb.ChangeReplicasRequest{Shard: 2, SourceNode: 4}), "remove-replica 2: 4 to 0, 0 B"},
		{"a drain", healthy().forecastState(1, shard.Draining), "transfer-leader 2: 1 to 2, 0 B"},
		{"a drain of a node that leads nothing", healthy().forecastState(3, shard.Draining), ""},
		{"the end of a drain", healthy().forecastState(1, shard.Serving), ""},
		{"a decommission", healthy().forecastState(1, shard.Decommissioning), "transfer-leader 2: 1 to 2, 0 B; move 2: 1 to 4, 700 B"},
		{"a decommission of a node without replicas", healthy().forecastState(4, shard.Decommissioning), ""},
		{"a decommission without a target", withSpansAndBytes(newView(3, nil, nil, 1, 2, 3), 9).forecastState(3, shard.Decommissioning), "shard 2: cannot replace its voter on node 3: no other node can take a replica; start another node"},
		{"a transfer", forecastTransfer(healthy().shards()[0], 3), "transfer-leader 2: 1 to 3, 0 B"},
		{"a transfer to the leader", forecastTransfer(healthy().shards()[0], 1), ""},
	} {
		if got := forecastText(c.f); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestForecastConsidersLocalityAndDiskSpace(t *testing.T) {
	v := withSpansAndBytes(newView(5, nil, nil, 1, 2, 3), 700)
	for id, zone := range map[uint64]string{1: "zone=a", 2: "zone=b", 3: "zone=c", 4: "zone=a", 5: "zone=c"} {
		v.reports[id].Node.Locality = zone
	}
	if got := forecastText(v.forecastState(3, shard.Decommissioning)); got != "move 2: 3 to 5, 700 B" {
		t.Errorf("with one other node in the same zone: %q", got)
	}
	v = withDisk(withSpansAndBytes(newView(5, nil, nil, 1, 2, 3), 700), 4, 1)
	if got := forecastText(v.forecastState(3, shard.Decommissioning)); got != "move 2: 3 to 5, 700 B" {
		t.Errorf("with a full disk on node 4: %q", got)
	}
}

func TestForecastDoesNotChangeTheView(t *testing.T) {
	v := withSpansAndBytes(newView(4, nil, nil, 1, 2, 3), 9)
	before := v.directory[0].String()
	v.forecastState(1, shard.Decommissioning)
	if after := v.directory[0].String(); after != before || v.states[1] != shard.Serving {
		t.Errorf("%s became %s, and node 1 is %v", before, after, v.states[1])
	}
}
