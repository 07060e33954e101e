package placement

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// gatherView returns three nodes with busy shards that are spread. Node 1 leads the meta shard.
func gatherView(t *testing.T, nodes string, shardsPerNode int) View {
	text := "nodes " + nodes + "\nnear-oracle\nshard 1 leader=1 1@1 2@2 3@3\n"
	for i := range 3 {
		first := 2 + i*shardsPerNode
		text += fmt.Sprintf("shards %d-%d end=m leader=%d load=100 1@1 2@2 3@3\n", first, first+shardsPerNode-1, i+1)
	}
	v := parseView(t, text)
	for i := range v.Nodes {
		v.Nodes[i].Processors.Latest = v.Nodes[i].Processors.Used
	}
	return v
}

// gatherChanges updates a Gatherer once a second, and returns the seconds at which it changes.
func gatherChanges(seconds int, view func(second int, active bool) View) (changes []int) {
	var g Gatherer
	for second := range seconds {
		v := view(second, g.Active())
		v.Gather = g.Active()
		if g.Update(NewPlan(v, Limits{}), v.Shards, time.Duration(second)*time.Second) {
			changes = append(changes, second)
		}
	}
	return changes
}

func TestGatheringBeginsOnlyWithinItsBounds(t *testing.T) {
	const idle = "1:cpu=0/2 2:cpu=0/2 3:cpu=0/2"
	for _, c := range []struct {
		name, nodes   string
		shardsPerNode int
		bytes         float64
		want          bool
	}{
		{"CPU to spare", "1:cpu=0.5/2 2:cpu=0.5/2 3:cpu=0.5/2", 16, 0, true},
		{"too little for the leaders of the others", "1:cpu=0.5/2 2:cpu=0.8/2 3:cpu=0.8/2", 16, 0, false},
		{"many CPUs", "1:cpu=1.5/32 2:cpu=1.5/32 3:cpu=1.5/32", 16, 0, false},
		{"one busy machine for all", "1:cpu=0.5/2:idle=0 2:cpu=0.5/2:idle=0 3:cpu=0.5/2:idle=0", 16, 0, true},
		{"a busy machine of its own", "1:cpu=0.5/2:idle=0 2:cpu=0.5/2 3:cpu=0.5/2", 16, 0, false},
		{"CPU not known", "1 2 3", 16, 0, false},
		{"slow syncs", "1:cpu=0/2:slow-syncs=2m 2:cpu=0/2 3:cpu=0/2", 16, 0, false},
		{"many shards", idle, 65, 0, false},
		{"many bytes", idle, 16, 1 << 20, false},
	} {
		v := gatherView(t, c.nodes, c.shardsPerNode)
		for _, s := range v.Shards {
			s.RecentBytes = c.bytes
		}
		got := gatherChanges(60, func(int, bool) View { return v })
		if (c.want && !slices.Equal(got, []int{3})) || (!c.want && got != nil) {
			t.Errorf("%s: changes at %v", c.name, got)
		}
	}
}

func TestGatheringDoesNotFlap(t *testing.T) {
	spread := gatherView(t, "1:cpu=0.5/2 2:cpu=0.5/2 3:cpu=0.5/2", 2)
	gathered := func(used float64) View {
		v := gatherView(t, fmt.Sprintf("1:cpu=%v/2 2:cpu=0.4/2 3:cpu=0.4/2", used), 2)
		for _, s := range v.Shards {
			s.Leader = 1
		}
		return v
	}
	high, saturated := gathered(1.5), gathered(1.9)
	for name, c := range map[string]struct {
		active func(second int) View
		want   []int
	}{
		"between the thresholds": {func(int) View { return high }, []int{3}},
		"short peaks": {func(second int) View {
			if second%10 < 2 {
				return saturated
			}
			return high
		}, []int{3}},
		"an estimate that is always wrong": {func(int) View { return saturated }, []int{3, 7, 70, 74, 197, 201, 444, 448}},
	} {
		got := gatherChanges(900, func(second int, active bool) View {
			if active {
				return c.active(second)
			}
			return spread
		})
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: changes at %v, want %v", name, got, c.want)
		}
	}
}

func TestALoadThatHasEndedIsNotGathered(t *testing.T) {
	v := gatherView(t, "1:cpu=0/2 2:cpu=0/2 3:cpu=0/2", 2)
	got := gatherChanges(60, func(int, bool) View {
		for _, s := range v.Shards {
			s.RecentWrites *= 0.78
		}
		return v
	})
	if got != nil {
		t.Errorf("changes at %v", got)
	}
}
