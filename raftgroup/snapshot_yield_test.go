package raftgroup

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

func TestSnapshotToLearnerYields(t *testing.T) {
	c := newCluster(t, 38, 4)
	c.config = func(cfg *Config) { cfg.SnapshotRest = func(int, time.Duration) time.Duration { return time.Second } }
	c.startAndPut()
	for i := range 8 {
		c.put(5, fmt.Sprintf("k%d=%s", i, strings.Repeat("v", 64<<10)))
	}
	l := c.waitLeader(5)
	c.snapshotDelay = time.Hour
	c.mustChange(5, shard.Change{Kind: shard.AddLearner, Replica: 4, Node: 4})
	c.until("a snapshot is open", func() bool { return len(l.sources) > 0 })
	chunks, ok := l.sources[0].(*yieldingChunks)
	if !ok || chunks.Rest() != time.Second {
		t.Fatal("the snapshot does not rest")
	}
	c.runFor(2 * time.Minute)
	if chunks.Rest() != 0 {
		t.Error("it still rests, although the log is not kept for ever")
	}
	next := c.node(l.id%3 + 1)
	l.transfer(5, next.group(5).replica)
	c.until("the transfer", func() bool { return c.leader(5) == next })
	if _, err := chunks.Next(); !errors.Is(err, shard.ErrDropped) {
		t.Errorf("the former leader goes on: %v", err)
	}
}
