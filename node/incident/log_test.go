package incident

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

const tick = 500 * time.Millisecond

// node is node 1 of a cluster, whose meta shard has voters on nodes 1 to 5.
type node struct {
	*Log
	lines     strings.Builder
	now       time.Duration
	contactAt time.Duration
	silence   map[shard.NodeID]time.Duration
	removed   shard.NodeID
	lost      []shard.ID
}

func newNode() *node {
	n := &node{now: time.Second, silence: map[shard.NodeID]time.Duration{}}
	n.Log = NewLog(Config{
		Clock: Clock{Now: func() time.Duration { return n.now },
			UnixNow: func() uint64 { return 1.8e9 + uint64(n.now/time.Second) }},
		Logger: slog.New(slog.NewTextHandler(&n.lines, nil)), Self: 1, CutOffAfter: 5 * time.Second,
		Describe: func(id shard.NodeID) string {
			if id == n.removed {
				return ""
			}
			return fmt.Sprintf("n%d", id)
		},
		WithoutQuorum: func([]shard.NodeID) []shard.ID { return slices.Clone(n.lost) },
		MetaVoters:    func() []shard.NodeID { return []shard.NodeID{1, 2, 3, 4, 5} },
	})
	n.run(time.Second, true)
	return n
}

// run lets time pass in which some peers are silent.
func (n *node) run(d time.Duration, contact bool, silent ...shard.NodeID) {
	for range d / tick {
		if n.now += tick; contact {
			n.contactAt = n.now
		}
		o, silence := Observation{ContactAt: n.contactAt}, map[shard.NodeID]time.Duration{}
		for _, id := range silent {
			silence[id] = n.silence[id] + tick
			o.Unanswered = append(o.Unanswered, Silence{id, silence[id]})
		}
		n.silence = silence
		n.Observe(o)
	}
}

// expect checks the lines since the last call. Each wanted line consists of parts with | between them.
func (n *node) expect(t *testing.T, want ...string) {
	t.Helper()
	got := slices.Collect(strings.Lines(n.lines.String()))
	n.lines.Reset()
	if len(got) != len(want) {
		t.Fatalf("%d lines, want %d:\n%s", len(got), len(want), strings.Join(got, ""))
	}
	for i := range want {
		for part := range strings.SplitSeq(want[i], "|") {
			if !strings.Contains(got[i], part) {
				t.Errorf("no %q in %s", part, got[i])
			}
		}
	}
}

func TestLostQuorum(t *testing.T) {
	n := newNode()
	n.lost = []shard.ID{shard.MetaID, 2, 3}
	for range 2 {
		n.run(time.Minute, false, 2, 3, 4)
		n.expect(t, "INFO|no response from peers", "WARN|no quorum|node 2 (n2), node 3 (n3) and node 4 (n4)")
		n.run(time.Second, true)
		n.expect(t, "node 2|duration=1m0.5s", "node 3", "node 4", "INFO|quorum is restored|duration=1m0.5s")
	}
}

func TestLongElection(t *testing.T) {
	n := newNode()
	n.MetaLeader(2, 7)
	n.MetaLeader(0, 8)
	n.MetaLeader(2, 7)
	n.run(8*time.Second, false, 2)
	n.MetaLeader(1, 8)
	n.MetaLeader(2, 7)
	n.run(time.Second, true, 2)
	n.expect(t, `elected|leader="node 2 (n2)" term=7`, "no response from peers", "WARN|is unavailable|its leader, node 2",
		`leader="node 1 (this node)" term=8 previous="node 2 (n2)"`, "is available|duration=8.5s")
	n.removed = 2
	n.run(time.Second, true)
	n.expect(t, "was removed")
}

func TestHealthyClusterAndRestartCauseNoWarning(t *testing.T) {
	n := newNode()
	n.run(time.Hour, true)
	n.run(1500*time.Millisecond, false, 2)
	n.run(time.Second, true)
	n.expect(t)
	n.run(4*time.Second, true, 3)
	n.run(time.Second, true)
	n.expect(t, "INFO|no response from peers", "INFO|responding again|node 3|duration=4.5s")
}

func TestShardsAreSummarized(t *testing.T) {
	n := newNode()
	for id := range shard.ID(5000) {
		n.lost = append(n.lost, 5001-id)
	}
	n.run(time.Minute, true, 6, 7)
	n.expect(t, "no response from peers", "WARN|no quorum|count=5000|2, 3, 4, 5, 6, 7, 8, 9, 10, 11 and 4,990 more|node 6")
	n.lost = nil
	n.run(3*time.Second, true, 7)
	n.expect(t, "responding again|node 6", "have a quorum again|duration=1m")
}

func TestPauseBlamesNoPeer(t *testing.T) {
	n := newNode()
	n.now += 30 * time.Second
	n.run(time.Second, false)
	n.run(time.Second, true)
	n.expect(t, "WARN|was paused|duration=30.5s")
}

func TestDiskAndPartition(t *testing.T) {
	n := newNode()
	for i := range time.Duration(8) {
		n.now += tick
		n.Observe(Observation{ContactAt: n.now, DiskStall: time.Second + i*tick, Unrouted: 4})
	}
	n.contactAt = n.now
	n.run(time.Second, false)
	n.expect(t, "WARN|partitioned|node 4", "no longer hangs|duration=5s")
	n.run(time.Second, true)
	n.expect(t, "no longer partitioned|duration=5s")
}
